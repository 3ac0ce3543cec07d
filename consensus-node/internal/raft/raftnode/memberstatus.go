package raftnode

import (
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/successor"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
)

// MemberStatus returns what Raft knows about this member's fitness, and acts on. It is cheap and does not involve the
// loop.
func (n *Node) MemberStatus() fitness.Status {
	var s fitness.Status
	if assessed := n.status.assessed.Load(); assessed != nil {
		s = *assessed
	}
	// These fields must not wait for the loop's next tick.
	s.Fault = n.Fault()
	s.Stalled = n.status.stall.waitsFor.Load() > n.status.commit.Load()
	if s.Leads {
		s.WritesRestricted = n.WritesRestricted()
	}
	return s
}

// assess publishes the state of the loop's detectors for MemberStatus.
func (l *loop) assess() {
	s := fitness.Status{
		LowSpace:         l.conditions.lowTicks >= pauseAfterTicks,
		Hung:             l.hangs.hung,
		HungForLong:      l.hangs.hung && l.n.cfg.lasted(l.hangs.writing, hungForLongAfter),
		Blocked:          l.hangs.blocked(),
		Degraded:         l.outliers.degraded(l.n.cfg.ID),
		Yielding:         l.priorities.yielding(),
		Leads:            l.leader == l.n.cfg.ID,
		WritesRestricted: l.conditions.leaderRestricted,
		WritesStalled:    l.n.status.stall.writes,
	}
	if former := l.n.status.assessed.Load(); former == nil || *former != s {
		l.n.status.assessed.Store(new(s))
	}
}

// verdict returns what this member may do.
func (l *loop) verdict() fitness.Verdict { return l.n.MemberStatus().Judge() }

// prospect returns how well a voter, which may be this member, would work as the leader.
func (l *loop) prospect(id uint64) fitness.Prospect {
	now, detector := l.n.cfg.Now(), l.outliers.detector
	return fitness.Prospect{
		Sync:          detector.QuorumSync(now, id, func(uint64, bool) bool { return true }),
		SyncWithSpace: detector.QuorumSync(now, id, func(_ uint64, faulty bool) bool { return !faulty }),
		Degraded:      l.outliers.degraded(id),
		Yielding:      l.outliers.standing(id).Yielding,
	}
}

// stepDown makes a leader that should not lead hand over to a voter that would do better and is caught up. Raft refuses
// proposals during a transfer, so a failed one is not repeated at once.
func (l *loop) stepDown() {
	c, status := &l.conditions, l.n.MemberStatus()
	reason := status.Judge().Lead
	if reason == nil || !status.Leads || c.leadTicks < c.nextHandOver || l.raw.BasicStatus().LeadTransferee != 0 {
		return
	}
	own := l.prospect(l.n.cfg.ID)
	to, _ := l.successors.choose(l.voters, func(v successor.Voter) bool {
		_, reported := c.reports[v.ID]
		return reported && !v.Behind && status.GivesWayTo(own, l.prospect(v.ID), l.n.cfg.timing())
	})
	if to == 0 {
		return
	}
	l.n.cfg.Logger.Warn("another member can lead better: transferring leadership",
		"member", fmt.Sprintf("%x", to), "cause", reason)
	l.transfers.begin(to, chosenByLeader)
	// The successor must finish its current write, write the remaining entries, and store its term.
	const syncsMax = 3
	l.transfers.syncTimeout = syncsMax * l.prospect(to).Sync
	c.nextHandOver = c.leadTicks + 2*l.n.cfg.ElectionTicks
}
