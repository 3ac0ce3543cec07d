// Package entrytimes records when a proposed entry passes each step on its leader, for the stages of
// the writes in it. It only observes: no decision depends on it, and none of it is stored.
package entrytimes

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Entry holds the times of one entry. It is safe for concurrent use.
type Entry struct {
	// Proposed is when Raft accepted the entry, and Synced when it was durable in the leader's log.
	// Ready is when it was both committed and synced, and Applying when its turn to be applied came.
	Proposed, Synced, Ready, Applying stage.Mark

	mu     sync.Mutex
	leader uint64
	voters []uint64
	acks   []ack
}

// ack is a follower's acknowledgement. sync is how long it has waited for its log, or 0 if unknown.
type ack struct {
	from uint64
	at   stage.Time
	sync time.Duration
}

type entryKey struct{}

// With returns a context whose proposal is recorded in e.
func With(ctx context.Context, e *Entry) context.Context {
	return context.WithValue(ctx, entryKey{}, e)
}

// From returns the Entry of a context, or nil.
func From(ctx context.Context) *Entry {
	e, _ := ctx.Value(entryKey{}).(*Entry)
	return e
}

// Propose records that the leader has accepted the entry. voters must not be modified afterwards.
func (e *Entry) Propose(now stage.Time, leader uint64, voters []uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.leader, e.voters = leader, voters
	e.Proposed.Pass(now)
}

// Acknowledge records that a member has the entry in its log. synced is the time that a follower
// has needed for that. It ignores learners and repetitions.
func (e *Entry) Acknowledge(now stage.Time, from uint64, synced time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if from == e.leader {
		e.Synced.Pass(now)
	} else if e.ackOf(from) < 0 && slices.Contains(e.voters, from) {
		e.acks = append(e.acks, ack{from: from, at: now, sync: synced})
	}
}

// ackOf returns how many followers acknowledged before the given one, or -1 if it has not.
func (e *Entry) ackOf(follower uint64) int {
	return slices.IndexFunc(e.acks, func(a ack) bool { return a.from == follower })
}

// Stages returns the stages of a proposed entry so far. roundTrip returns that to a member, or 0.
func (e *Entry) Stages(roundTrip func(member uint64) time.Duration) []stage.Stage {
	e.mu.Lock()
	defer e.mu.Unlock()
	ready, applying := e.Ready.Time(), e.Applying.Time()
	stages := make([]stage.Stage, 1, len(e.voters)+3)
	stages[0] = stage.Stage{Name: stage.Fsync, Start: e.Proposed.Time(), End: cmp.Or(e.Synced.Time(), ready)}
	for _, voter := range e.voters {
		if voter != e.leader {
			stages = append(stages, e.ackStage(voter, roundTrip(voter)))
		}
	}
	if durable, needed := e.Synced.Time(), len(e.voters)/2; durable != 0 && len(e.acks) >= needed {
		if needed > 0 {
			durable = max(durable, e.acks[needed-1].at)
		}
		// This takes no time unless the term has changed meanwhile.
		stages = append(stages, stage.Stage{Name: stage.Commit, Start: durable, End: ready})
	}
	if ready != 0 {
		stages = append(stages, stage.Stage{Name: stage.Queue + "apply", Start: ready, End: applying})
	}
	if applying != 0 {
		stages = append(stages, stage.Stage{Name: stage.Apply, Start: applying})
	}
	return stages
}

// ackStage returns the wait for one follower. The leader applies only what it has synced itself, so
// it needs the acknowledgements of one voter less than a quorum.
func (e *Entry) ackStage(follower uint64, roundTrip time.Duration) stage.Stage {
	needed, place := len(e.voters)/2, e.ackOf(follower)
	s := stage.Stage{Name: stage.Ack, Member: follower, Start: e.Proposed.Time()}
	if place < 0 {
		s.End, s.Outcome, s.Unneeded = e.Ready.Time(), "no answer", len(e.acks) >= needed
		return s
	}
	s.End, s.Outcome, s.Unneeded = e.acks[place].at, "acknowledged", place >= needed
	// Only the lengths of the two parts are known. What they leave of the stage is time in which the
	// follower did not run, or the link was congested.
	synced := min(e.acks[place].sync, s.Duration())
	if network := min(roundTrip, s.Duration()-synced); network > 0 {
		s.Children = []stage.Stage{{Name: stage.Network, Member: follower, Start: s.Start, End: s.Start.Add(network)}}
	}
	if synced > 0 {
		s.Children = append(s.Children, stage.Stage{
			Name: stage.Fsync, Member: follower, Start: s.End.Add(-synced), End: s.End,
		})
	}
	return s
}
