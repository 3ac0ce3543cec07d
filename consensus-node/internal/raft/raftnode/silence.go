package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// ErrOtherTerm means that the node is not in the requested term.
var ErrOtherTerm = errors.New("raft: the node is in a different term")

// obeyed records when this node last acknowledged a leader: it received that leader's heartbeat or was that
// leader, and so counted toward the quorum that confirms leadership. Startup counts as such a time, because
// the previous process's activity is unknown.
type obeyed struct {
	// term is the newest leader's term, and last is when this node last acknowledged that leader.
	term uint64
	last time.Duration
	// before is when this node last acknowledged an earlier leader or the membership last changed, whichever
	// is later.
	before time.Duration
}

// helped records that a heartbeat from the leader of term arrived, or that this node is that
// leader.
func (o *obeyed) helped(term uint64, now time.Duration) {
	if term > o.term {
		o.term, o.before = term, max(o.before, o.last)
	}
	if term == o.term {
		o.last = now
	}
}

// moved records a membership change as if this node had just acknowledged an earlier leader. Quorums of the
// old and the new membership need not intersect, but once this node knows the new one, an earlier leader that
// still has the old one can no longer confirm its leadership.
func (o *obeyed) moved(now time.Duration) { o.before = now }

// by returns when this node last counted toward the quorum of a leader of a term below term.
func (o *obeyed) by(term uint64) time.Duration {
	if o.term < term {
		return max(o.before, o.last)
	}
	return o.before
}

// noteLead records that this node, as leader, counts toward its own quorum now. It is called while the node
// is the leader, and once more as it steps down.
func (l *loop) noteLead() {
	if l.state == raft.StateLeader {
		l.obeyed.helped(l.term, l.n.cfg.Now())
	}
}

// Silence returns how long ago this node last received a heartbeat from, or was itself, a leader of a term
// below term. Startup and membership changes count as such events. It returns [ErrOtherTerm] if the node is
// not in that term, or the context's error or [ErrStopped].
func (n *Node) Silence(ctx context.Context, term uint64) (silent time.Duration, err error) {
	done := n.do(ctx, func() {
		at, _, otherTerm := n.loop.silentSince(term)
		silent, err = n.cfg.Now()-at, otherTerm
	})
	if done != nil {
		return 0, done
	}
	return silent, err
}

// silentSince is like Silence, but returns a clock reading and the current voters. It runs on the
// loop.
func (l *loop) silentSince(term uint64) (at time.Duration, voters []uint64, err error) {
	l.noteLead()
	if l.raw.BasicStatus().GetTerm() != term {
		return 0, nil, ErrOtherTerm
	}
	if l.joint {
		return 0, nil, errors.New("raft: a membership change is in progress")
	}
	return l.obeyed.by(term), slices.Clone(l.voters), nil
}

// Inherited returns a time on the local clock after which no leader of an earlier term began a heartbeat
// round that a quorum confirmed. This node must be the leader of term. It asks a quorum when they last heard
// from an earlier leader, and that leader's quorum shares a member with this one.
//
// ask calls Silence on another member, and each result is subtracted from the local time of its arrival.
// Durations from different clocks are comparable as long as their drift is within the allowed limit.
// Inherited returns [ErrOtherTerm], the context's error or [ErrStopped] on failure.
func (n *Node) Inherited(
	ctx context.Context, term uint64, ask func(ctx context.Context, member, term uint64) (time.Duration, error),
) (at time.Duration, err error) {
	var voters []uint64
	if done := n.do(ctx, func() { at, voters, err = n.loop.silentSince(term) }); done != nil || err != nil {
		return 0, errors.Join(done, err)
	}
	if !slices.Contains(voters, n.cfg.ID) {
		return 0, fmt.Errorf("raft: member %x is not a voter", n.cfg.ID)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	since := make(chan time.Duration, len(voters))
	for _, member := range voters {
		if member != n.cfg.ID {
			go func() {
				if at, ok := n.askSilence(ctx, member, term, ask); ok {
					since <- at
				}
			}()
		}
	}
	return n.collect(ctx, at, since, len(voters)-1)
}

// collect returns the earliest time by which a quorum, including this node, had stopped acknowledging earlier
// leaders. own is this node's time, and since delivers those of the other voters. It waits one more tick
// after reaching a quorum, because the old leader may be alive and respond first, with the latest time of
// all.
func (n *Node) collect(ctx context.Context, own time.Duration, since <-chan time.Duration, others int) (time.Duration, error) {
	enough := (others + 1) / 2
	var reports []time.Duration
	var late <-chan time.Time
	for len(reports) < others {
		select {
		case at := <-since:
			if reports = append(reports, at); len(reports) == enough {
				late = time.After(n.cfg.Tick)
			}
			continue
		case <-late:
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-n.done:
			return 0, ErrStopped
		}
		break
	}
	if enough == 0 {
		return own, nil
	}
	slices.Sort(reports)
	return max(own, reports[enough-1]), nil
}

// askSilence retries until the member responds, because it may not know the new term yet.
func (n *Node) askSilence(
	ctx context.Context, member, term uint64, ask func(ctx context.Context, member, term uint64) (time.Duration, error),
) (at time.Duration, ok bool) {
	for {
		if silent, err := ask(ctx, member, term); err == nil {
			return n.cfg.Now() - silent, true
		}
		if clock.Pause(ctx, n.cfg.Tick/2) != nil {
			return 0, false
		}
	}
}
