package verdict

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// The indexes of the instances of split.
const (
	n1 = iota
	n2
	n3
	proxy
	hub
	lease
)

// split returns a healthy cluster that n1 leads.
func split() (c cluster) {
	roles := []statusv1.Role{
		statusv1.Role_ROLE_LEADER, statusv1.Role_ROLE_FOLLOWER, statusv1.Role_ROLE_FOLLOWER,
		statusv1.Role_ROLE_PROXY, statusv1.Role_ROLE_WATCH_HUB, statusv1.Role_ROLE_LEASE_SERVICE,
	}
	for n, name := range []string{"n1", "n2", "n3", "proxy", "hub", "lease"} {
		i := Instance{Instance: &statusv1.Instance{Name: name, Role: roles[n], Address: name + ":1", Version: "1-dev", Health: healthy}}
		if n <= n3 {
			i.MemberId, i.Description = uint64(n+1), &statusv1.DescribeResponse{Commit: "c"}
			i.Description.RoundTripUs = map[uint64]uint64{1: 0, 2: 0, 3: 0}
			i.Status = &pb.StatusResponse{DbSize: 28e6, DbSizeInUse: 12e3, DbSizeQuota: 20e6}
		} else {
			i.Announcement = &consensusv1.Announcement{Version: "1-dev", Health: &consensusv1.ServiceHealth{Commit: "c"}}
		}
		c = append(c, i)
	}
	return c
}

func (c cluster) kill(indexes ...int) {
	for _, n := range indexes {
		c[n].Health, c[n].Reason, c[n].Status, c[n].Description = down, "killed", nil, nil
		if n <= n3 {
			c[n].Role = statusv1.Role_ROLE_VOTER
		}
	}
}

// Causes of the problems in these tests.
var (
	noLeader = &consensusv1.Causes{NoLeader: true}
	stalled  = &consensusv1.Causes{Stalled: true}
	noSpace  = &consensusv1.Causes{NoSpaceAlarms: []uint64{0}}
	lowDisk  = &consensusv1.Causes{Faulty: true, LowDiskSpace: true}
	damaged  = &consensusv1.Causes{Faulty: true, Damaged: true}
)

func (c cluster) complain(causes *consensusv1.Causes, indexes ...int) {
	for _, n := range indexes {
		c[n].Health, c[n].Reason, c[n].Causes = unhealthy, "a problem", causes
	}
}

func (c cluster) backup(member int, run, ageS uint64) *statusv1.ReportRequest {
	report := &statusv1.ReportRequest{Name: fmt.Sprint("b", run), Run: run, Destination: "s3://b"}
	c[member].Description.Backups = append(c[member].Description.Backups, &statusv1.BackupRecord{Report: report, AgeMs: 1000 * ageS})
	return report
}

func (c cluster) grow(minutes uint64) *statusv1.Growth {
	c[n1].Description.Growth = &statusv1.Growth{PeriodMs: minutes * 60_000, Bytes: 1e6, Superseded: 1000}
	return c[n1].Description.GetGrowth()
}

func lines(v *statusv1.Verdict) string {
	var b strings.Builder
	for _, f := range v.GetFindings() {
		fmt.Fprintf(&b, "%s %s\n", strings.TrimPrefix(f.GetSeverity().String(), "SEVERITY_"), f.GetText())
	}
	return b.String()
}

func TestFindings(t *testing.T) {
	t.Parallel()
	const (
		works   = "^OK Reads, writes, watches and leases work\n"
		well    = works + "OK 3 of 3 voters; 1 can fail without stopping writes\n"
		quiet   = well + "$"
		lastOne = works + "DEGRADED 2 of 3 voters; one more failure stops writes\n$"
		noReads = "^FAILED Reads fail: the database of the leader, n1, is damaged"
	)
	for _, test := range []struct {
		name   string
		change func(cluster)
		want   string
	}{
		{"a file above the quota", func(cluster) {}, quiet},
		{"a voter down", func(c cluster) { c.kill(n3) }, works + "FAILED 1 of 6 Holdfast processes down: n3. That leaves 2 of 3 voters; one more failure stops writes\n$"},
		{"a voter that the leader does not hear", func(c cluster) { c.complain(stalled, n3) }, lastOne},
		{"followers without a link", func(c cluster) {
			delete(c[n2].Description.GetRoundTripUs(), 3)
		}, works + "FAILED Voters cannot connect: n2 to n3\nDEGRADED 3 of 3 voters; .*one failure can stop writes\n$"},
		{"a restarted member", func(c cluster) {
			c[n3].Description.Starting = true
		}, works + "FAILED Not serving clients yet: n3\n"},
		{"a node with another secret", func(c cluster) {
			c.kill(n3)
			c[n3].Refuses = true
		}, works + "FAILED .* does not have the cluster secret of n3\n$"},
		{"a quorum with another secret", func(c cluster) {
			c.kill(n1, n2)
			c[n1].Refuses, c[n2].Refuses = true, true
		}, "^FAILED .* does not have the cluster secret of n1, n2\n$"},
		{"a slow voter", func(c cluster) {
			c.complain(&consensusv1.Causes{Degraded: true}, n3)
		}, well + "DEGRADED Much slower .*: n3\n$"},
		{"a proxy down without a quorum", func(c cluster) { c.kill(n1, n2, proxy); c.complain(noLeader, n3) }, "n1, n2\nFAILED 1 of 6 .* down: proxy\n$"},
		{"a stale alarm", func(c cluster) {
			c.complain(&consensusv1.Causes{NoLeader: true, NoSpaceAlarms: []uint64{0}}, n3)
		}, lastOne},
		{"a leader that has lost its quorum", func(c cluster) {
			c.kill(n2, n3)
			c.complain(stalled, n1)
		}, "^FAILED .*no quorum. 1 of 3 voters reachable; writes need 2; down: n2, n3\n$"},
		{"a stalled leader", func(c cluster) { c.complain(stalled, n1) }, "^FAILED .*no timely answer"},
		{"hung disks", func(c cluster) {
			c[n1].Causes = &consensusv1.Causes{WritesStalled: true}
		}, "^FAILED Writes fail: the leader, n1, cannot commit them\n$"},
		{"a proxy that reaches only the leader", func(c cluster) { c.kill(n2, n3) }, works + ".*cannot confirm"},
		{"a proxy that reaches only followers", func(c cluster) { c.kill(n1) }, "^FAILED Writes fail at this endpoint"},
		{"an election", func(c cluster) { c.kill(n1); c.complain(noLeader, n2, n3) }, "^FAILED .*there is no leader"},
		{"a proxy that is cut off", func(c cluster) { c.complain(noLeader, proxy) }, "^DEGRADED .*fail at proxy"},

		{"a disarmed full quota", func(c cluster) { c[n1].Status.DbSizeInUse = 21e6 }, "^FAILED Writes are refused: the quota is full"},
		{"an alarm after a compaction", func(c cluster) {
			c.complain(noSpace, n1, n2, n3)
		}, "^FAILED .*12\\.0 kB of 20\\.0 MB in use now\nOK 3 of 3.*\n$"},
		{"an alarm after freeing a part", func(c cluster) {
			c.complain(noSpace, n1, n2, n3)
			c[n1].Status.DbSizeInUse = 15e6
		}, "^FAILED .*15\\.0 MB of 20\\.0 MB in use now"},
		{"the alarm of a replica", func(c cluster) {
			c.complain(&consensusv1.Causes{NoSpaceAlarms: []uint64{3}}, n1, n2, n3)
			c[n3].Role, c[n3].Status.DbSizeInUse = statusv1.Role_ROLE_REPLICA, 21e6
		}, `^FAILED .*the quota is full on n3 \(21\.0 MB of 20\.0 MB\)`},
		{"corruption", func(c cluster) {
			c.complain(&consensusv1.Causes{CorruptAlarms: []uint64{0}}, n1)
		}, "^FAILED Writes are refused: a CORRUPT"},
		{"one full disk", func(c cluster) { c.complain(lowDisk, n3) }, lastOne},
		{"two full disks", func(c cluster) { c.complain(lowDisk, n2, n3) }, "^FAILED Writes are refused: disk space is low on n2, n3"},
		{"an import that only a follower describes", func(c cluster) {
			c[n1].Description, c[n2].Description.Importing = nil,
				true
		}, "^WARNING .*live migration"},
		{"a standby", standby(&statusv1.Standby{LagMs: new(uint64(300))}), "^OK This standby is 0.3 s behind"},
		{
			"a standby without its primary", standby(&statusv1.Standby{LagMs: new(uint64(60_000))}),
			"^DEGRADED .* 60.0 s behind",
		},
		{"a standby during its first copy", standby(&statusv1.Standby{}), "^DEGRADED .*no complete copy"},
		{"a standby without its command", standby(&statusv1.Standby{SilentMs: 60_000}), "^DEGRADED .*sent nothing for 60 s"},
		{"a standby of a restored primary", standby(&statusv1.Standby{PrimaryRefused: true}), "^FAILED .*restored or wiped"},

		{"a damaged sole voter", func(c cluster) {
			c[n2].Role, c[n3].Role = statusv1.Role_ROLE_LEARNER, statusv1.Role_ROLE_REPLICA
			c.complain(damaged, n1)
		}, noReads},
		{"only damaged voters", func(c cluster) { c.complain(damaged, n1, n2, n3) }, noReads},
		{"a damaged leader without a successor", func(c cluster) { c.complain(damaged, n1); c.complain(lowDisk, n2); c.kill(n3) }, noReads},
		{"a damaged leader that hands over", func(c cluster) { c.complain(damaged, n1) }, "^DEGRADED Reads may fail until .*\nDEGRADED 2 of 3"},
		{"a damaged follower", func(c cluster) { c.complain(damaged, n3) }, lastOne},

		{"no services", func(c cluster) { c.kill(hub, lease) }, "^FAILED Watches get no events.*\nFAILED Keepalives fail.*\nOK 3 of 3.*\n$"},
		{"an unreachable hub", func(c cluster) {
			c.complain(&consensusv1.Causes{UnreachableHubs: []string{"hub"}}, proxy)
		}, "^DEGRADED Watches are stalled"},
		{"an unreachable lease-service", func(c cluster) {
			c.complain(&consensusv1.Causes{Relayed: true}, lease)
		}, well},
		{"a link to NATS", func(c cluster) {
			c[n1].Description.Bus, c[hub].Announcement.Health.Bus = &consensusv1.BusLink{Connected: true}, &consensusv1.BusLink{}
		}, well + "DEGRADED NATS is unreachable from hub:"},
		{"NATS and a dead hub's last report", func(c cluster) {
			c[n1].Description.Bus, c[hub].Announcement.Health.Bus = &consensusv1.BusLink{}, &consensusv1.BusLink{Connected: true}
			c.kill(hub)
		}, "FAILED NATS is down"},

		{"a stale backup record", func(c cluster) { c.backup(n1, 1, 99); c.backup(n2, 1, 1) }, quiet},
		{"a replaced backup", func(c cluster) { c.backup(n1, 1, 99); c.backup(n1, 2, 1) }, quiet},
		{"a stopped backup", func(c cluster) { c.backup(n1, 1, 99); c.backup(n2, 1, 98).Stopping = true }, quiet},
		{"a crashed backup", func(c cluster) { c.backup(n1, 1, 99) }, well + "FAILED The backup to s3://b is down"},
		{"a forgotten backup", func(c cluster) { c.backup(n1, 1, 7200) }, well + "WARNING .*not reported for 2 h"},
		{"a lagging backup", func(c cluster) { c.backup(n1, 1, 1).Problem = "behind" }, well + "DEGRADED .*: behind"},

		{"a filling quota", func(c cluster) { c[n2].Status.DbSizeInUse = 17e6 }, well + "WARNING The quota is 85% full on n2"},
		{"no compaction", func(c cluster) {
			c.grow(10)
		}, well + "WARNING .*at 6\\.00 MB per hour, the quota is full in about 3 h"},
		{"growth in the first minutes", func(c cluster) { c.grow(2) }, quiet},
		{"a distant date", func(c cluster) { c.grow(60).Bytes = 50e3 }, quiet},
		{"a date within a week", func(c cluster) { c.grow(60).Bytes = 150e3 }, well + "WARNING .*at 150 kB per hour, the quota is full in about 5 days"},
		{"too little evidence for that date", func(c cluster) { c.grow(10).Bytes = 25e3 }, quiet},
		{"a client that compacts", func(c cluster) { c.grow(10).Compacted = true }, quiet},
		{"a client that stopped compacting", func(c cluster) { c.grow(60).Compacted = true }, well + "WARNING The history grows"},
		{"automatic compaction", func(c cluster) { c.grow(60).AutoCompaction = true }, quiet},
		{"only new keys", func(c cluster) { c.grow(60).Superseded = 0 }, quiet},
		{"slow growth", func(c cluster) { c.grow(60).Bytes = 1 }, quiet},
		{"two voters", func(c cluster) { c[n3].Role = statusv1.Role_ROLE_LEARNER }, works + "OK 2 of 2 voters; one failure stops writes\nWARNING .* even"},
		{"two builds", func(c cluster) { c[n3].Description.Commit = "" }, well + `WARNING Versions are mixed: 1-dev on n3; 1-dev \(c\) on n1, n2,`},
		{"a service that has just joined", func(c cluster) { c[hub].Announcement.Health = nil }, quiet},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := split()
			test.change(c)
			v := c.verdict()
			for _, i := range c.where(func(i Instance) bool { return i.GetReason() != "" }) {
				i.Reason = "other words"
			}
			require.Equal(t, lines(v), lines(c.verdict()), "a finding depends on the wording of a reason")
			require.Regexp(t, test.want, lines(v))
			require.False(t, slices.ContainsFunc(v.GetFindings(), func(f *statusv1.Finding) bool { return f.GetSeverity() == failed && f.GetNextStep() == "" }))
		})
	}
}

// Services that shut down cleanly leave the list, so all remaining rows can be healthy.
func TestAMissingRoleFails(t *testing.T) {
	t.Parallel()
	require.Regexp(t, "^FAILED .*no watch-hub.*\nFAILED .*no lease-service", lines(split()[:hub].verdict()))
	require.Regexp(t, "^FAILED ", lines(cluster(nil).verdict()))
}

func TestOnlyTheServicesOfAStandaloneMemberShareItsRow(t *testing.T) {
	t.Parallel()
	c := split()
	c[proxy].Name, c[hub].Name, c[lease].Name = "n1", "n1", "n1"
	require.Len(t, c.processes(), 6)
	for _, service := range c[proxy:] {
		service.Announcement.MemberId = c[n1].GetMemberId()
	}
	c.complain(nil, hub)
	require.Len(t, c.processes(), 3)
	require.Equal(t, "watch-hub: a problem", c.processes()[0].GetReason())
	require.Empty(t, c[n1].GetReason())
	c[n1].Warnings, c[proxy].Warnings = []string{"current"}, []string{"stale"}
	require.Equal(t, []string{"current"}, c.processes()[0].GetWarnings())
}

// A compaction to the printed revision keeps the values of keys that are deleted later.
func TestTheQuotaStepCompactsAfterDeleting(t *testing.T) {
	t.Parallel()
	c := split()
	c[n1].Status.DbSizeInUse, c[n1].Status.Header = 21e6, &pb.ResponseHeader{Revision: 13}
	require.Regexp(t, "compact 13`.*delete.*compact to the new revision.*alarm disarm", c.verdict().GetFindings()[0].GetNextStep())
}

func TestAStandbyIsAdvisedToRaiseItsQuota(t *testing.T) {
	t.Parallel()
	for _, inUse := range []int64{19e6, 21e6} {
		c := split()
		for _, m := range c.voters() {
			m.Status.DbSizeInUse = inUse
			m.Description.Importing = true
			m.Description.Standby = &statusv1.Standby{LagMs: new(uint64(1))}
		}
		verdict := c.verdict().String()
		require.Contains(t, verdict, "a higher --quota-backend-bytes")
		require.NotRegexp(t, "delete keys|ctl compact", verdict)
		require.Equal(t, inUse > 20e6, c.verdict().GetFindings()[0].GetSeverity() == failed)
	}
}

func TestOnlyStepsThatCanWorkAreAdvised(t *testing.T) {
	t.Parallel()
	c := split()
	c[n1].Status.DbSizeInUse, c[n1].Description.NoHistory = 21e6, true
	step := c.verdict().GetFindings()[0].GetNextStep()
	require.NotContains(t, step, "ctl compact")
	require.Regexp(t, "delete keys.*raise --quota-backend-bytes.*alarm disarm", step)

	c = split()
	c[n3].Role = statusv1.Role_ROLE_LEARNER
	require.Contains(t, c.evenVoters().GetNextStep(), "member promote")
	c[n3].Status.DbSizeInUse = 21e6
	require.NotContains(t, c.evenVoters().GetNextStep(), "member promote")
}

// Where only one member's settings fill its quota, dropping the history of all is the wrong remedy.
func TestAMemberWithOtherSettingsFillsItsQuotaFirst(t *testing.T) {
	t.Parallel()
	const flags = "^Restart n3 with --compress-values and --quota-backend-bytes=20000000, as on n1, and run `holdfast ctl defrag --cluster`"
	for role, want := range map[statusv1.Role]string{
		statusv1.Role_ROLE_FOLLOWER: "Writes are refused: the quota is full",
		statusv1.Role_ROLE_LEARNER: "The quota is 150% full on n3 (15.0 MB of 10.0 MB); " +
			"that limits writes once it is promoted",
		statusv1.Role_ROLE_REPLICA: "The quota is 150% full on n3",
	} {
		c := split()
		for _, m := range c[:n3] {
			m.Description.Compression = &statusv1.Compression{Wanted: true, Active: true}
		}
		c[n3].Role, c[n3].Status.DbSizeInUse, c[n3].Status.DbSizeQuota = role, 15e6, 10e6
		if role == statusv1.Role_ROLE_FOLLOWER {
			c.complain(noSpace, n1, n2, n3)
		}
		step := func() string {
			found := present(c.refusedWrites(), c.nearQuota())
			require.Len(t, found, 1, role)
			return found[0].GetText() + "\n" + found[0].GetNextStep()
		}
		require.Contains(t, step(), want)
		require.Regexp(t, "(?m)"+flags, step())

		c[n1].Status.DbSizeInUse, c[n2].Status.DbSizeInUse = 19e6, 19e6
		require.Contains(t, step(), "Drop the history", "the others have no room either")
	}
}

func TestVotersOfAnotherGenerationAreNotToBeStarted(t *testing.T) {
	t.Parallel()
	c := split()
	c.kill(n1, n2)
	c.complain(noLeader, n3)
	c[n3].Status, c[n3].Description.Conflict = nil, "the member at n1 belongs to another generation"
	findings := c.experience()
	require.Len(t, findings, 2)
	require.Contains(t, findings[1].GetText(), "there is no quorum")
	require.Contains(t, findings[1].GetNextStep(), "Choose a generation")
}

// `alarm disarm` clears all alarms, and without its fence both sides of a migration accept writes.
func TestEachCauseOfACorruptAlarmHasItsOwnStep(t *testing.T) {
	t.Parallel()
	const fence = 0x48464d1234500001
	for _, test := range []struct {
		corrupt, noSpace []uint64
		want             string
	}{
		{[]uint64{fence}, nil, "^Do not disarm"},
		{[]uint64{2, fence}, nil, "^Do not disarm"},
		{[]uint64{fence}, []uint64{2}, "^Do not disarm"},
		{[]uint64{2}, nil, "replace it"},
		{[]uint64{0x48464d12}, nil, "replace it"},
		{[]uint64{0}, nil, "^The alarm names no member"},
	} {
		c := split()
		c.complain(&consensusv1.Causes{CorruptAlarms: test.corrupt, NoSpaceAlarms: test.noSpace}, n1, n2, n3)
		require.Regexp(t, test.want, c.verdict().GetFindings()[0].GetNextStep(), "%+v", test)
	}
}

// standby makes the cluster a standby in the given state.
func standby(state *statusv1.Standby) func(cluster) {
	return func(c cluster) {
		c[n1].Description.Importing = true
		c[n1].Description.Standby = state
	}
}
