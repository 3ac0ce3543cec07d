package window

import (
	"cmp"
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Version is the message format version that a Follower accepts.
const Version = 1

// Interval holds all accepted changes in (From, To].
type Interval struct {
	From, To  int64
	Revisions []*feedv1.Revision
}

// Cause describes how a gap was detected. It is used as a metric label value.
type Cause string

// Causes of a gap.
const (
	// Hole means that a message starts after the last accepted revision, so the revisions in between are
	// missing.
	Hole Cause = "hole"
	// BodyLess means that an interval was announced without its changes.
	BodyLess Cause = "body_less"
	// Heartbeat means that a heartbeat shows published revisions that were not received.
	Heartbeat Cause = "heartbeat"
	// Reset means that a publishing node's state jumped ahead, for example because it installed a snapshot.
	Reset Cause = "reset"
	// Behind means that the head is beyond every published revision seen so far. The missing
	// revisions may still be in flight.
	Behind Cause = "behind"
)

// Need is a missing interval, (After, UpTo].
type Need struct {
	After, UpTo int64
	Cause       Cause
}

// Limits bounds the memory that a Follower uses for messages that it cannot accept yet.
type Limits struct {
	// PendingBytes limits the messages buffered beyond a gap. Further messages are dropped and
	// fetched together with the gap.
	PendingBytes int
	// PartsBytes limits the buffered parts of incomplete messages.
	PartsBytes int
}

// DefaultLimits returns the limits that a hub uses.
func DefaultLimits() Limits { return Limits{PendingBytes: 16 << 20, PartsBytes: 64 << 20} }

// Follower puts the change feed in order and tracks its position, the revision up to which it has accepted
// all changes. Create one with NewFollower.
type Follower struct {
	limits    Limits
	clusterID uint64

	started   bool
	position  int64
	head      int64
	compact   int64
	hasLeader bool

	// If wanted is above the position, it is the highest revision known to be missing, and cause is
	// how the gap was detected.
	wanted int64
	cause  Cause

	pending      []*feedv1.Message // complete messages beyond a gap, by previous revision
	pendingBytes int
	parts        parts
	refused      uint64
}

// NewFollower returns a Follower for the given cluster. The first valid message sets its position.
func NewFollower(clusterID uint64, limits Limits) *Follower {
	return &Follower{limits: limits, clusterID: clusterID, parts: parts{bytesMax: limits.PartsBytes}}
}

// Started reports whether the follower has a position: a revision from which it accepts changes.
func (f *Follower) Started() bool { return f.started }

// Head returns the highest revision known to exist.
func (f *Follower) Head() int64 { return max(f.head, f.position) }

// Compact returns the highest compact revision seen.
func (f *Follower) Compact() int64 { return f.compact }

// HasLeader reports whether the publisher of the last valid message had a leader.
func (f *Follower) HasLeader() bool { return f.hasLeader }

// Know records that revision head exists, although it may not have been published yet.
func (f *Follower) Know(head int64) { f.head = max(f.head, head) }

// Receive processes m and returns the newly accepted intervals in order: m's changes above the
// position, followed by any buffered messages that have become contiguous.
func (f *Follower) Receive(m *feedv1.Message) []Interval {
	if !f.valid(m) {
		f.refused++
		return nil
	}
	f.Know(m.GetHeadRevision())
	f.compact = max(f.compact, m.GetCompactRevision())
	f.hasLeader = m.GetHasLeader()
	if !f.started {
		f.started, f.position = true, m.GetPreviousRevision()
	}
	switch {
	case m.GetLastRevision() <= m.GetPreviousRevision():
		cause := Heartbeat
		if m.GetReset_() {
			cause = Reset
		}
		f.want(m.GetLastRevision(), cause)
		return nil
	case m.GetLastRevision() <= f.position:
		return nil
	case m.GetBodyLess():
		f.want(m.GetLastRevision(), BodyLess)
		return nil
	case m.GetParts() > 0:
		if m = f.parts.join(m); m == nil {
			return nil
		}
		if !inOrder(m) {
			f.refused++
			return nil
		}
	}
	if m.GetPreviousRevision() > f.position {
		f.want(m.GetPreviousRevision(), Hole)
		f.keep(m)
		return nil
	}
	return f.drain([]Interval{f.accept(m)})
}

// Need returns the missing interval, or false if there is none. A confirmed gap takes priority over
// one inferred only from the head.
func (f *Follower) Need() (Need, bool) {
	switch {
	case !f.started:
		return Need{}, false
	case f.wanted > f.position:
		return Need{After: f.position, UpTo: f.wanted, Cause: f.cause}, true
	case f.head > f.position:
		return Need{After: f.position, UpTo: f.head, Cause: Behind}, true
	}
	return Need{}, false
}

// Jump skips ahead to position, for use when no node has the history before it. It returns the
// buffered intervals that can now be accepted.
func (f *Follower) Jump(position int64) []Interval {
	f.started = true
	f.position = max(f.position, position)
	return f.drain(nil)
}

// valid reports whether m has the expected version and cluster ID and is well formed.
func (f *Follower) valid(m *feedv1.Message) bool {
	if m.GetVersion() != Version || m.GetClusterId() != f.clusterID || m.GetPreviousRevision() > m.GetLastRevision() ||
		m.GetPreviousRevision() < 0 || m.GetPart() > m.GetParts() || (m.GetParts() > 0 && m.GetPart() == 0) || m.GetParts() > partsMax {
		return false
	}
	return inOrder(m)
}

// inOrder reports whether m's revisions are strictly increasing and within its interval.
func inOrder(m *feedv1.Message) bool {
	before := m.GetPreviousRevision()
	for _, r := range m.GetRevisions() {
		if r.GetRevision() <= before || r.GetRevision() > m.GetLastRevision() {
			return false
		}
		before = r.GetRevision()
	}
	return true
}

// want records that everything above the position, up to revision, is missing.
func (f *Follower) want(revision int64, cause Cause) {
	if revision <= f.position || revision <= f.wanted {
		return
	}
	if f.wanted <= f.position {
		f.cause = cause
	}
	f.wanted = revision
}

// accept advances the position past m, which must start at or below it, and returns the new
// changes.
func (f *Follower) accept(m *feedv1.Message) Interval {
	i := Interval{From: f.position, To: m.GetLastRevision(), Revisions: m.GetRevisions()}
	for len(i.Revisions) > 0 && i.Revisions[0].GetRevision() <= f.position {
		i.Revisions = i.Revisions[1:]
	}
	f.position = i.To
	return i
}

// keep buffers a message that lies beyond a gap. If the buffer is full, it extends the gap to
// include the message instead.
func (f *Follower) keep(m *feedv1.Message) {
	size := m.SizeVT() + overhead
	if f.pendingBytes+size > f.limits.PendingBytes {
		f.want(m.GetLastRevision(), Hole)
		return
	}
	at, _ := slices.BinarySearchFunc(f.pending, m, func(a, b *feedv1.Message) int {
		return cmp.Or(cmp.Compare(a.GetPreviousRevision(), b.GetPreviousRevision()), cmp.Compare(a.GetLastRevision(), b.GetLastRevision()))
	})
	if at < len(f.pending) && f.pending[at].GetPreviousRevision() == m.GetPreviousRevision() && f.pending[at].GetLastRevision() == m.GetLastRevision() {
		return // duplicate
	}
	f.pending = slices.Insert(f.pending, at, m)
	f.pendingBytes += size
}

// drain accepts the buffered messages that have become contiguous and appends them to accepted.
func (f *Follower) drain(accepted []Interval) []Interval {
	n := 0
	for ; n < len(f.pending) && f.pending[n].GetPreviousRevision() <= f.position; n++ {
		m := f.pending[n]
		f.pendingBytes -= m.SizeVT() + overhead
		if m.GetLastRevision() > f.position {
			accepted = append(accepted, f.accept(m))
		}
	}
	f.pending = slices.Delete(f.pending, 0, n)
	f.parts.forget(f.position)
	return accepted
}
