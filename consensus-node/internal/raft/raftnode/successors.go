package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/successor"
)

// successors describes the voters to successor.Rank, for a leader that hands over and for followers that have lost
// theirs. The loop owns it.
type successors struct {
	n *Node
	l *loop

	ticks int
	// commits holds the commit index at the last two checkpoints, which are a third of an election timeout apart. A
	// member that has not reached the older one lags, whereas a far one is always a few entries short of the latest.
	commits [2]uint64
}

func (s *successors) tick() {
	if s.ticks++; s.ticks%max(1, s.n.cfg.ElectionTicks/3) == 0 {
		s.commits = [2]uint64{s.commits[1], s.l.commit}
	}
}

// lags reports whether a member that has reached index is behind.
func (s *successors) lags(index uint64) bool { return index < s.commits[0] }

// describe returns what any voter knows about another, or about itself.
func (s *successors) describe(id uint64) successor.Voter {
	standing := s.l.outliers.standing(id)
	v := successor.Voter{
		ID: id, Priority: standing.Priority,
		Unwell: standing.Silent || standing.CutOff || standing.Faulty || s.l.outliers.degraded(id),
	}
	if standing.Yielding {
		v.Priority = min(v.Priority, 0)
	}
	return v
}

// choose returns this leader's best successor among the eligible voters that it replicates to and that have no fault,
// or 0. voters are those that the successor will lead. others reports whether any of them but this node has no fault.
// A node that is not the leader has no successor.
func (s *successors) choose(voters []uint64, eligible func(successor.Voter) bool) (to uint64, others bool) {
	l := s.l
	if l.raw.BasicStatus().RaftState != raft.StateLeader {
		return 0, false
	}
	peers := l.peers()
	var described []successor.Voter
	for _, id := range l.voters {
		if !slices.Contains(voters, id) {
			continue
		}
		v, p := s.describe(id), peers[id]
		usable := id != s.n.cfg.ID && !l.conditions.has(id, flagFaulty)
		// Raft resets Active once per election timeout, and the first voter to answer need not be the best.
		answers := (p.Active || l.conditions.justHeard(id)) && p.State == tracker.StateReplicate
		v.Match, v.Behind, v.Unwell = p.Match, s.lags(p.Match), v.Unwell || !usable || !answers
		v.Candidate = usable && answers && eligible(v)
		described, others = append(described, v), others || usable
	}
	if order, _ := successor.Rank(described, l.outliers.detector.RoundTrip); len(order) > 0 {
		to = order[0]
	}
	return to, others
}

// hasTurn reports whether this node campaigns in the given turn, counted from 0, after the leader gone has failed. The
// other voters take turns in the order of their rank. Only the best take their first one, because it fails if it comes
// before a quorum has noticed the failure.
func (s *successors) hasTurn(gone uint64, turn int) bool {
	var described []successor.Voter
	for _, id := range s.l.voters {
		v := s.describe(id)
		v.Candidate, v.Unwell = id != gone, v.Unwell || id == gone
		described = append(described, v)
	}
	order, best := successor.Rank(described, s.l.outliers.detector.RoundTrip)
	rank := slices.Index(order, s.n.cfg.ID)
	return rank >= 0 && turn%len(order) == rank && (rank < best || turn >= len(order))
}
