package describe

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// observeInterval is the resolution of events other than leader changes.
const observeInterval = time.Second

// Observe records events until ctx ends. It begins once the node has caught up, because what it replays before is old.
func (s *Service) Observe(ctx context.Context, name string) error {
	s.Events.add(time.Now(), "start", "%s started", name)
	ticker := clock.Boottime{}.NewTicker(observeInterval)
	defer ticker.Stop()
	var before observation
	known, own := processes{}, pauses{}
	for first := s.Backend.Raft.Status().Term; ctx.Err() == nil; {
		_, changed := s.Backend.Raft.Leadership()
		if before.members != nil || s.Backend.Node.Readable(ctx) == nil {
			state := s.Backend.Node.State()
			if state == nil {
				return nil // the node is stopping
			}
			after := s.observe(state)
			if before.members == nil {
				before = baseline(after, first)
			}
			if _, named := after.members[after.leader]; !named { // the next observation may have the leader
				after.leader, after.term = 0, before.term
			}
			s.Events.compare(time.Now(), before, after)
			before = after
			if now := time.Now(); own.settled(now, s.Backend.Timing().Of(serviceSilence)) {
				s.Events.compareProcesses(now, name, known, s.sight(now, after.members))
			}
		}
		select {
		case <-ticker.C():
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// pauses detects pauses of this process, after which all other processes look silent for a moment.
type pauses struct {
	last, resumed time.Time
}

// settled records an observation, and reports whether the others have had time to be heard since the last pause that was
// longer than half of silence.
func (p *pauses) settled(now time.Time, silence time.Duration) bool {
	if !p.last.IsZero() && now.Sub(p.last) > observeInterval+silence/2 {
		p.resumed = now
	}
	p.last = now
	return now.Sub(p.resumed) >= silence
}

// baseline returns what the first observation is compared with. Only an election that this node has won, or one
// after startTerm, counts: another leader may have been elected long before the node started.
func baseline(first observation, startTerm uint64) observation {
	switch first.leader {
	case first.self: // it has won in this run, perhaps before startTerm was read
		first.term = 0
	case 0:
		first.term = startTerm
	}
	return first
}

func (s *Service) observe(state *apply.View) observation {
	raft := s.Backend.Raft.Status()
	o := observation{
		self: s.Backend.MemberID, leader: raft.Leader, term: raft.Term, members: map[uint64]member.Member{}, degraded: s.Backend.Raft.Degraded(),
		alarms: state.Alarms, compacted: state.KV.CompactRevision(),
	}
	for _, m := range state.Members.Members() {
		if m.Started() {
			o.members[m.ID] = m
		}
	}
	return o
}
