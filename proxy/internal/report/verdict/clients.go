package verdict

import (
	"fmt"
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/cluster/quorum"
)

// experience returns what does not work for clients, or else one finding that everything does.
func (c cluster) experience() []*statusv1.Finding {
	if f := c.otherCluster(); f != nil {
		leaderless := c.noLeader()
		if leaderless != nil { // the voters that seem down may run in the other generation
			leaderless.NextStep = `Choose a generation first; see "Two generations" in docs/recovery.md.`
		}
		return present(f, leaderless)
	}
	if f := c.noLeader(); f != nil { // the services' problems follow from it
		return present(f)
	}
	if findings := present(c.damagedLeader(), c.refusedWrites(), c.noWatches(), c.noKeepalives()); len(findings) > 0 {
		return present(append(findings, c.importing())...)
	}
	if f := c.importing(); f != nil {
		return present(f)
	}
	if cutOff := c.withRole(statusv1.Role_ROLE_PROXY).where(Instance.failsClients); len(cutOff) > 0 {
		return present(finding(degraded, "Check the connections from there to the leader and the watch-hubs.",
			"The cluster accepts writes, but requests or watches fail at %s", cutOff.names()))
	}
	return present(finding(ok, "", "Reads, writes, watches and leases work"))
}

// otherCluster returns the first member's report of a second cluster, or nil.
func (c cluster) otherCluster() *statusv1.Finding {
	for _, m := range c {
		if conflict := m.Description.GetConflict(); conflict != "" {
			return finding(failed, "", "Two generations run on the peers of %s: %s", label(m.Instance), conflict)
		}
	}
	return nil
}

// failsClients reports whether a proxy has a problem that it cannot route around.
func (i Instance) failsClients() bool {
	return i.Causes.GetNoLeader() || i.Causes.GetCutOff() || i.Causes.GetNoHub()
}

func (c cluster) noLeader() *statusv1.Finding {
	const fail = "Writes and linearizable reads fail: "
	voters := c.voters()
	leaders, running := c.withRole(statusv1.Role_ROLE_LEADER), len(voters.running())
	// A voter with a Status was also asked for a read barrier, which proves a quorum even if this proxy does
	// not reach all of it.
	confirmed := func(m Instance) bool { return m.replicates() && m.Status != nil }
	switch {
	case len(leaders) > 0 && !leaders[0].Causes.GetStalled() && (leaders[0].Status != nil || running >= c.quorum()):
		return nil
	case len(leaders) == 0 && running < len(voters) && slices.ContainsFunc(voters, confirmed):
		return finding(failed, "If this lasts longer than an election, check the network between the endpoint and the members.",
			"Writes fail at this endpoint: it reaches no leader")
	case len(leaders) == 0 && slices.ContainsFunc(voters, func(m Instance) bool { return m.Causes.GetDisputed() }):
		return finding(failed, "See the reasons below.", fail+"the members' data differs")
	case running < c.quorum():
		return finding(failed, `Start or reconnect the voters that are down. If their data is lost, see docs/recovery.md.`,
			fail+"there is no quorum")
	case len(leaders) > 0:
		return finding(failed, "Check the members' disks and CPU, and the network between them in both directions.",
			fail+"the leader gets no timely answer from a quorum")
	}
	return finding(failed, "If this lasts longer than an election, check the network between the members' peer URLs.", fail+"there is no leader")
}

// damagedLeader returns a finding if the leader serves no stored values, or nil. The cluster must have a leader.
func (c cluster) damagedLeader() *statusv1.Finding {
	leader := c.withRole(statusv1.Role_ROLE_LEADER)[0]
	switch {
	case !leader.Causes.GetDamaged():
		return nil
	case slices.ContainsFunc(c.voters(), Instance.replicates):
		return finding(degraded, "If this lasts longer than an election, run `holdfast ctl move-leader`.",
			"Reads may fail until the leader, %s, whose database is damaged, has handed over to a healthy voter", label(leader.Instance))
	}
	return finding(failed, `Bring back a voter with intact data. If there is none, restore a backup or accept the data as it is: `+
		`see "Damaged data" in docs/recovery.md.`,
		"Reads fail: the database of the leader, %s, is damaged, and no healthy voter can take over", label(leader.Instance))
}

// The parts of the next step for a NOSPACE alarm.
const (
	alarmClears = "The alarm clears within seconds, unless its member is down, " +
		"or a client or an earlier release has raised it."
	ifAlarmStays = " If the alarm stays, run `holdfast ctl alarm disarm`."
)

// refusedWrites returns why the leader refuses writes, or nil. The cluster must have a leader.
func (c cluster) refusedWrites() *statusv1.Finding {
	leader, voters := c.withRole(statusv1.Role_ROLE_LEADER)[0], c.voters().running()
	low := voters.where(func(m Instance) bool { return m.Causes.GetLowDiskSpace() })
	alarmed := c.where(func(m Instance) bool { // the stored alarm may name a learner
		return m.GetMemberId() != 0 && slices.Contains(leader.Causes.GetNoSpaceAlarms(), m.GetMemberId())
	})
	noSpace := leader.reportsNoSpace()
	fullest := slices.Concat(c.voters(), alarmed).closestToQuota()
	switch {
	case len(leader.Causes.GetCorruptAlarms()) > 0:
		return corruptAlarm(leader.Causes.GetCorruptAlarms())
	case noSpace && fullest.Status != nil && fullest.quotaShare() < quotaShareHigh:
		return finding(failed, alarmClears+ifAlarmStays,
			WritesRefused+"a NOSPACE alarm is active, with %s in use now", fullest.quotaUse())
	case noSpace || leader.quotaShare() >= 1:
		use := ""
		if fullest.Status != nil {
			use = " on " + fullest.GetName() + " (" + fullest.quotaUse() + ")"
		}
		return finding(failed, c.freeSpace(fullest)+" Writes then resume by themselves."+ifAlarmStays,
			WritesRefused+"the quota is full%s", use)
	case len(low) > 0 && len(voters)-len(low) < c.quorum():
		return finding(failed, "Grow the volumes or free space on them. Writes then resume by themselves.", WritesRefused+"disk space is low on %s", low.names())
	case leader.Causes.GetWritesStalled():
		return finding(failed, "Check the voters' disks. Writes resume by themselves once a majority can sync.",
			"Writes fail: the leader, %s, cannot commit them", label(leader.Instance))
	}
	return nil
}

// ifRunning is the next step for a service that the nodes may refuse, and therefore do not list.
const ifRunning = "If one is running, check its log, and that it has the nodes' --cluster-secret-file."

func (c cluster) noWatches() *statusv1.Finding {
	hubs, proxies := c.withRole(statusv1.Role_ROLE_WATCH_HUB).running(), c.withRole(statusv1.Role_ROLE_PROXY).running()
	delivers := func(hub Instance) bool {
		receives := func(proxy Instance) bool {
			return !proxy.Causes.GetNoHub() && !slices.Contains(proxy.Causes.GetUnreachableHubs(), hub.GetName())
		}
		return hub.GetHealth() != unhealthy && (len(proxies) == 0 || slices.ContainsFunc(proxies, receives))
	}
	switch {
	case len(hubs) == 0:
		return finding(failed, "Start a watch-hub. "+ifRunning, "Watches get no events: no watch-hub has joined")
	case !slices.ContainsFunc(hubs, delivers):
		return finding(degraded, "Check the watch-hubs' logs, --advertise-peer-urls and --cluster-secret-file.",
			"Watches are stalled: every watch-hub lags or is unreachable")
	}
	return nil
}

func (c cluster) noKeepalives() *statusv1.Finding {
	instances := c.withRole(statusv1.Role_ROLE_LEASE_SERVICE).running()
	// Keepalives reach an instance that proxies cannot dial through a node.
	serves := func(i Instance) bool { return i.GetHealth() != unhealthy || i.Causes.GetRelayed() }
	switch {
	case len(instances) == 0:
		return finding(failed, "Start a lease-service. "+ifRunning,
			"Keepalives fail and leases do not expire: no lease-service has joined")
	case !slices.ContainsFunc(instances, serves):
		return finding(degraded, "Check the lease-services' connections to the leader.", "Keepalives are stalled: no lease-service is healthy")
	}
	return nil
}

func (c cluster) voters() cluster {
	return c.withRole(statusv1.Role_ROLE_LEADER, statusv1.Role_ROLE_FOLLOWER, statusv1.Role_ROLE_VOTER)
}

func (c cluster) quorum() int { return quorum.Of(len(c.voters())) }

// replicates reports whether a member can help to commit writes. An alarm does not keep it from that.
func (i Instance) replicates() bool {
	return i.GetHealth() != down && !i.Causes.GetNoLeader() && !i.Causes.GetFaulty() && !i.Causes.GetStalled()
}

// margin says how many more voters may fail.
func (c cluster) margin() *statusv1.Finding {
	voters := c.voters()
	if c.noLeader() != nil {
		return finding(degraded, "", "%d of %d voters reachable; writes need %d", len(voters.running()), len(voters), c.quorum())
	}
	lost := voters.where(func(m Instance) bool { return !m.replicates() })
	working := len(voters) - len(lost)
	f, more := finding(ok, "", "%d of %d voters; ", working, len(voters)), ""
	if len(lost) > 0 {
		f.Severity, f.NextStep, more = degraded, "Repair or replace "+lost.names()+" before you stop another member.", "more "
	}
	links := c.links()
	switch spare := links.Spare(len(voters)); {
	case working < c.quorum():
		f.Text += "this endpoint cannot confirm that the others work"
	case spare <= 0 && len(links.Missing()) > 0:
		f.Severity = degraded
		f.Text += "without those connections, one " + more + "failure can stop writes"
	case spare == 0:
		f.Text += "one " + more + "failure stops writes"
	default:
		f.Text += fmt.Sprintf("%d %scan fail without stopping writes", spare, more)
	}
	return f
}
