package describe

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
)

// A service or a backup is down after this much silence, as in the table of `holdfast status`.
const (
	serviceSilence = 3 * timing.T
	backupSilence  = 15 * time.Second
)

// processesMax limits the processes that are remembered after they have left the node's lists.
const processesMax = 1024

// presence is whether a process runs, as far as this node knows.
type presence uint8

const (
	stopped presence = iota // it shut down on request
	down
	up
)

// process is the state of another member, a service, a backup or NATS.
type process struct {
	presence presence
	// run changes with each start of a service or a backup, and is 0 for the others.
	run uint64
	// cutOff is set if the process went down while this node was not connected to a quorum. The fault may then be
	// this node's own.
	cutOff bool
}

// processes holds processes by the label that events use for them.
type processes map[string]process

// sighting is what the node sees of the other processes at one time.
type sighting struct {
	processes processes
	// quorum is set if this node is connected to a quorum of voters, including itself.
	quorum bool
}

// sight returns the state of the other processes.
func (s *Service) sight(now time.Time, members map[uint64]member.Member) sighting {
	seen, voters, connected := processes{}, 0, 0
	for id, m := range members {
		reached := id == s.Backend.MemberID || !s.ActiveSince(id).IsZero()
		if id != s.Backend.MemberID {
			seen[fmt.Sprintf("%s (%x)", m.Name, id)] = process{presence: presenceOf(reached, false)}
		}
		if !m.Learner {
			if voters++; reached {
				connected++
			}
		}
	}
	seen.addServices(s.Registry.Registrations(), s.Backend.Timing().Of(serviceSilence))
	seen.addBackups(s.backups.list(now))
	if link := bus.Link(s.Bus); link != nil {
		seen["NATS"] = process{presence: presenceOf(link.GetConnected(), false)}
	}
	return sighting{processes: seen, quorum: connected > voters/2}
}

func presenceOf(responds, shutDown bool) presence {
	switch {
	case responds:
		return up
	case shutDown:
		return stopped
	}
	return down
}

// add records one start of a process. One that runs takes precedence, and then the one that is added last.
func (p processes) add(label string, start process) {
	if other, found := p[label]; !found || other.presence != up || start.presence == up && start.run > other.run {
		p[label] = start
	}
}

// addServices adds the services of the split system. The services of a standalone member share its fate.
func (p processes) addServices(registrations []*statusv1.Registration, silence time.Duration) {
	slices.SortFunc(registrations, func(a, b *statusv1.Registration) int { return int(b.GetAgeMs()) - int(a.GetAgeMs()) })
	for _, r := range registrations {
		a := r.GetAnnouncement()
		if a.GetMemberId() != 0 {
			continue
		}
		responds := !r.GetEnded() && time.Duration(r.GetAgeMs())*time.Millisecond < silence
		p.add(serviceLabel(a), process{presence: presenceOf(responds, a.GetDraining()), run: a.GetRun()})
	}
}

func serviceLabel(a *consensusv1.Announcement) string {
	switch a.GetKind() {
	case consensusv1.ServiceKind_SERVICE_KIND_PROXY: // proxies on one host may share their name
		return fmt.Sprintf("proxy %s at %s", a.GetName(), a.GetAddress())
	case consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB:
		return "watch-hub " + a.GetName()
	case consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE:
		return "lease-service " + a.GetName()
	default:
		return a.GetName()
	}
}

// addBackups adds one process for each destination. records must be oldest first.
func (p processes) addBackups(records []*statusv1.BackupRecord) {
	for _, record := range records {
		report := record.GetReport()
		responds := !report.GetStopping() && time.Duration(record.GetAgeMs())*time.Millisecond < backupSilence
		// The run is left out, because a passive backup may report for the same destination.
		p.add("the backup to "+report.GetDestination(), process{presence: presenceOf(responds, report.GetStopping())})
	}
}

// compareProcesses records the processes that went down or came back, as seen by the member self, and updates known.
//
// It reports nothing about a process until it has seen that process up, because the others connect to a node that has
// just started one by one.
func (e *Events) compareProcesses(now time.Time, self string, known processes, seen sighting) {
	for _, label := range slices.Sorted(maps.Keys(seen.processes)) {
		was, found := known[label]
		is := seen.processes[label]
		switch {
		case !found && is.presence != up, found && was.presence != up && is.presence != up:
			continue
		case !found:
		case is.presence == stopped:
			e.add(now, "process", "%s was stopped", label)
		case is.presence == down && seen.quorum:
			e.add(now, "process", "%s went down or became unreachable", label)
		case is.presence == down:
			is.cutOff = true
			e.add(now, "process", "%s went down, or %s is cut off from it", label, self)
		case was.cutOff:
			e.add(now, "process", "%s came back, or %s reaches it again", label, self)
		case was.presence != up:
			e.add(now, "process", "%s came back", label)
		case was.run != is.run:
			e.add(now, "process", "%s restarted", label)
		}
		known[label] = is
	}
	if len(known) > processesMax {
		maps.DeleteFunc(known, func(label string, _ process) bool { _, listed := seen.processes[label]; return !listed })
	}
}
