package outbox

import (
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// HeartbeatInterval is the longest gap between messages from a live publisher. A subscriber detects
// the loss of the latest message within this time.
const HeartbeatInterval = 100 * time.Millisecond

// Version is the format version of the messages.
const Version = 1

// Origin identifies the publisher.
type Origin struct {
	ClusterID uint64
	MemberID  uint64
	// Run identifies one start of the publisher's process.
	Run uint64
	// Leadership returns the current term and leader, and a channel that is closed when they change. It is
	// called for every message.
	Leadership func() (raftnode.Leadership, <-chan struct{})
}

// Cursor reads a Ring for one subscriber. It is not safe for concurrent use.
type Cursor struct {
	ring     *Ring
	origin   Origin
	bytesMax int
	carries  func() int // returns the bus's payload limit; nil if bytesMax is fixed

	revision      int64
	leaseSequence uint64
	resets        uint64
}

// Cursor returns a cursor at the ring's current state. Messages carry at most bytesMax bytes of
// revisions. A single larger revision is announced without a body, and the subscriber fetches it.
func (r *Ring) Cursor(origin Origin, bytesMax int) *Cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &Cursor{
		ring: r, origin: origin, bytesMax: bytesMax,
		revision: r.state.Head, leaseSequence: r.state.LeaseSequence, resets: r.resets,
	}
}

// BusCursor returns a cursor that calls carries before each message to get the bus's payload limit.
// A quarter of the limit is reserved for fields other than the revisions.
func (r *Ring) BusCursor(origin Origin, carries func() int) *Cursor {
	c := r.Cursor(origin, 0)
	c.carries = carries
	return c
}

// Skip advances the cursor to the ring's current state without producing messages.
func (c *Cursor) Skip() {
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	c.revision, c.leaseSequence, c.resets = c.ring.state.Head, c.ring.state.LeaseSequence, c.ring.resets
}

// LeasesAfter rewinds the cursor to a lease sequence number. Changes that the ring no longer holds
// are skipped.
func (c *Cursor) LeasesAfter(sequence uint64) {
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	c.leaseSequence = min(sequence, c.ring.state.LeaseSequence)
}

// idle returns nil if a message is pending, or else a channel that is closed when one may be.
func (c *Cursor) idle() <-chan struct{} {
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	if c.level() && c.revision == c.ring.state.Head {
		return c.ring.changed
	}
	return nil
}

// urgent returns nil if a lease change or reset is pending, or else a channel that is closed when
// one is.
func (c *Cursor) urgent() <-chan struct{} {
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	if c.level() {
		return c.ring.urgent
	}
	return nil
}

// level reports whether the cursor has consumed all lease changes and resets. The caller must hold
// the ring's lock.
func (c *Cursor) level() bool {
	return c.resets == c.ring.resets && c.leaseSequence == c.ring.state.LeaseSequence
}

// Next returns the next message, or nil and a channel that is closed when one may be available.
func (c *Cursor) Next() (*feedv1.Message, <-chan struct{}) {
	if changed := c.idle(); changed != nil {
		return nil, changed
	}
	if c.carries != nil {
		c.bytesMax = c.carries() * 3 / 4
	}
	r := c.ring
	r.mu.Lock()
	m := &feedv1.Message{}
	runs := c.fill(m)
	r.mu.Unlock()
	m.Revisions = packed.Decode(runs...)
	c.sign(m)
	return m, nil
}

// Heartbeat returns a message with no changes at the cursor's position, carrying the ring's state. If its
// head revision is beyond the last revision that the subscriber has, changes are missing or still in flight.
func (c *Cursor) Heartbeat() *feedv1.Message {
	m := &feedv1.Message{}
	c.ring.mu.Lock()
	c.head(m)
	m.PreviousRevision, m.LastRevision = c.revision, c.revision
	m.PreviousLeaseSequence, m.LeaseSequence = c.leaseSequence, c.leaseSequence
	c.ring.mu.Unlock()
	c.sign(m)
	return m
}

// fill writes the next interval of revisions and lease changes into m and advances the cursor. It returns the
// revisions instead of decoding them into m. The caller must hold the ring's lock.
func (c *Cursor) fill(m *feedv1.Message) []packed.Run {
	r := c.ring
	c.head(m)
	if c.resets != r.resets {
		m.Reset_ = true
		c.resets, c.revision, c.leaseSequence = r.resets, r.state.Head, r.state.LeaseSequence
		m.PreviousRevision, m.LastRevision = c.revision, c.revision
		m.PreviousLeaseSequence = c.leaseSequence
		return nil
	}
	m.PreviousRevision, m.PreviousLeaseSequence = c.revision, c.leaseSequence
	runs, bytes, ok := r.between(c.revision, r.state.Head, c.bytesMax)
	if !ok {
		c.revision = r.base
	} else if len(runs) > 0 {
		c.revision = runs[len(runs)-1].Last()
	}
	m.LastRevision, m.BodyLess = c.revision, !ok || bytes > c.bytesMax
	c.fillLeases(m)
	if m.GetBodyLess() {
		return nil
	}
	return runs
}

// leaseChangeBytes is the size budgeted per lease change to keep a message within the bus's limit.
const leaseChangeBytes = 192

// fillLeases writes the next interval of the lease sequence into m. The caller must hold the ring's
// lock.
func (c *Cursor) fillLeases(m *feedv1.Message) {
	r := c.ring
	if c.leaseSequence < r.leaseBase {
		// The subscriber is too far behind. It will see the gap and reload the lease table.
		c.leaseSequence = r.leaseBase
		m.PreviousLeaseSequence = r.leaseBase
	}
	changes := r.leases[c.leaseSequence-r.leaseBase:]
	changes = changes[:min(len(changes), max(1, c.bytesMax/leaseChangeBytes))]
	m.LeaseChanges = append(m.LeaseChanges, changes...)
	c.leaseSequence += uint64(len(changes))
	m.LeaseSequence = c.leaseSequence
}

// head writes the ring's state into m. The caller must hold the ring's lock.
func (c *Cursor) head(m *feedv1.Message) {
	m.HeadRevision, m.CompactRevision = c.ring.state.Head, c.ring.state.Compact
	m.LeaseSequence, m.AuthVersion = c.ring.state.LeaseSequence, c.ring.state.AuthVersion
}

// sign writes the format version and the publisher's identity and Raft state into m.
func (c *Cursor) sign(m *feedv1.Message) {
	m.Version = Version
	m.ClusterId, m.Publisher, m.PublisherRun = c.origin.ClusterID, c.origin.MemberID, c.origin.Run
	leadership, _ := c.origin.Leadership()
	m.Term, m.Leader, m.HasLeader = leadership.Term, leadership.Leader, leadership.Leader != 0
}
