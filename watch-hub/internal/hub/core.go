package hub

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// Config configures a Core.
type Config struct {
	ClusterID   uint64
	WindowBytes int
	Limits      Limits
	Follower    window.Limits
}

// Core is the state of a hub. Create one with New.
type Core struct {
	limits   Limits
	follower *window.Follower
	window   *window.Window
	// position is the hub's live position: the revision up to which all changes have been matched against the
	// live (caught-up) registrations.
	position int64
	live     *match.Index
	streams  map[uint64]*stream
	closed   []*stream // closed streams whose registrations are still being removed

	unplaced   map[*registration]struct{}
	futures    waitQueue
	ready      waitQueue       // waiting for the current or next window scan
	late       waitQueue       // waiting for the window scan after that
	again      []*registration // retried at the next Tick
	windowScan *catchUpScan
	scans      map[uint64]*catchUpScan
	lastScan   uint64
	// near serves registrations that start at most ScanSpan revisions before the in-memory window, and far
	// those that start earlier.
	near, far catchUpQueue

	previous previousValues
	dropped  int // number of deliveries dropped for growing too large
	// matchedBytes is the size of the changes that live registrations have matched since Backfill reset it.
	matchedBytes int

	effects    []Effect
	dispatched []Dispatched
	overflowed []refusal // scratch space for dispatch
}

// refusal lists registrations whose delivery was rejected. If compact is set, the delivery was too
// large for any message; otherwise a buffer was full.
type refusal struct {
	stream  *stream
	ids     []uint64
	compact int64
}

// stream is the state of one proxy's stream.
type stream struct {
	id    uint64
	queue *egress.Queue
	// revisionBytesMax is the argument of LimitRevisions, or 0.
	revisionBytesMax int
	// live holds the registrations that have caught up, for which only the match group is stored. regs holds
	// all others.
	live   map[uint64]*match.Group
	regs   map[uint64]*registration
	parked map[*registration]struct{}

	// held lists the intervals whose deliveries wait for previous values, oldest first. current
	// collects such deliveries for the interval being dispatched. heldGroups counts the deliveries
	// in both, by group.
	held       []heldInterval
	current    []*delivery
	heldGroups map[match.Spec]int
	heldBytes  int
	// pastBytes is the size of the catch-up deliveries that wait for previous values.
	pastBytes int
	// excess is the number of bytes by which previous values have grown the held live and catch-up deliveries
	// beyond their estimated sizes. whole is the one single-revision delivery, if any, that is not counted,
	// because a revision cannot be split.
	excess int
	whole  *delivery
	// large is the key range of the last delivery that was dropped for growing too large, and largeBytes the
	// mean size of its previous values. A new registration for that range starts with this estimate.
	large      match.Range
	largeBytes int
}

// New returns a Core. The first feed message sets the revision at which it starts.
func New(config Config) *Core {
	c := &Core{
		limits:   config.Limits,
		follower: window.NewFollower(config.ClusterID, config.Follower),
		window:   window.New(config.WindowBytes),
		live:     match.NewIndex(),
		streams:  map[uint64]*stream{},
		unplaced: map[*registration]struct{}{},
		scans:    map[uint64]*catchUpScan{},
		near:     catchUpQueue{fetching: map[match.Range]*catchUpScan{}},
		far:      catchUpQueue{fetching: map[match.Range]*catchUpScan{}},
	}
	c.previous = previousValues{limits: &c.limits, window: c.window, streams: c.streams, effects: &c.effects, waiters: map[keyAt][]waiter{}}
	return c
}

// Take returns the effects accumulated since the last Take.
func (c *Core) Take() []Effect {
	c.previous.flushLookUps()
	effects := c.effects
	c.effects = nil
	return effects
}

// Dispatched yields the intervals dispatched to live registrations since the last call, and then
// discards them.
func (c *Core) Dispatched(yield func(Dispatched) bool) {
	for _, d := range c.dispatched {
		if !yield(d) {
			break
		}
	}
	clear(c.dispatched)
	c.dispatched = c.dispatched[:0]
}

// Need returns the revisions that are missing from the feed and that the caller must fetch, or false if there
// are none.
func (c *Core) Need() (window.Need, bool) { return c.follower.Need() }

// HasLeader reports whether the publisher of the last feed message had a leader.
func (c *Core) HasLeader() bool { return c.follower.HasLeader() }

// Stats holds a Core's statistics.
type Stats struct {
	Streams, Registrations, Live int
	Position, Head, WindowBase   int64
	WindowBytes                  int
	// QueuedBytes is the size of the deliveries that wait for their proxies or for previous values.
	QueuedBytes int
}

// Stats returns the current statistics.
func (c *Core) Stats() Stats {
	s := Stats{
		Streams: len(c.streams), Live: c.live.Len(),
		Position: c.position, Head: c.follower.Head(), WindowBase: c.window.Base(), WindowBytes: c.window.Bytes(),
	}
	for _, st := range c.streams {
		s.Registrations += st.count()
		s.QueuedBytes += st.queue.Bytes() + st.heldBytes + st.pastBytes + st.excess
		if st.whole != nil {
			s.QueuedBytes += st.whole.size() - st.whole.held
		}
	}
	return s
}

// Open adds a stream. The id must not have been used before.
func (c *Core) Open(id uint64, queue *egress.Queue) {
	c.streams[id] = &stream{
		id: id, queue: queue, live: map[uint64]*match.Group{}, parked: map[*registration]struct{}{}, heldGroups: map[match.Spec]int{},
	}
	if c.follower.Started() {
		queue.Start(c.position)
	}
}

// Close closes a stream. Its registrations receive no further changes, and Work removes them in
// bounded batches.
func (c *Core) Close(id uint64) {
	st := c.streams[id]
	if st == nil {
		return
	}
	st.held, st.current = nil, nil
	delete(c.streams, id)
	c.closed = append(c.closed, st)
}

// removeClosed removes up to StepRegistrations registrations of closed streams.
func (c *Core) removeClosed() {
	removed := 0
	for len(c.closed) > 0 {
		st := c.closed[0]
		for id := range st.ids {
			if removed == c.limits.StepRegistrations {
				return
			}
			c.remove(st, id)
			removed++
		}
		c.closed = slices.Delete(c.closed, 0, 1)
	}
}

// Register adds a registration to a stream. It ignores an ID that the stream already has.
func (c *Core) Register(streamID uint64, asked *watchv1.Registration) {
	st := c.streams[streamID]
	if st == nil || st.has(asked.GetId()) {
		return
	}
	if c.follower.Started() && asked.GetNextRevision()-1 == c.position { // common case: no catch-up needed
		c.joinAt(st, asked.GetId(), match.SpecOf(asked), c.position)
		return
	}
	r := newRegistration(st, asked)
	if st.regs == nil {
		st.regs = map[uint64]*registration{}
	}
	st.regs[r.id] = r
	c.place(r)
}

// Cancel removes a registration.
func (c *Core) Cancel(streamID, id uint64) {
	if st := c.streams[streamID]; st != nil {
		c.remove(st, id)
	}
}

// Know records that revision head exists.
func (c *Core) Know(head int64) { c.follower.Know(head) }

// Receive processes a message from the feed.
func (c *Core) Receive(m *feedv1.Message) {
	before := c.follower.Started()
	accepted := c.follower.Receive(m)
	if !before && c.follower.Started() {
		c.begin(m.GetPreviousRevision())
	}
	for _, i := range accepted {
		c.accept(i)
	}
}

// begin sets the revision at which the hub starts, and schedules the registrations that arrived before it was
// known.
func (c *Core) begin(position int64) {
	c.position = position
	c.window.Reset(position)
	for _, st := range c.streams {
		st.queue.Start(position)
	}
	for r := range c.unplaced {
		delete(c.unplaced, r)
		c.place(r)
	}
}

// LiveCompacted handles the case that no node has the history requested by Need. It ends the live
// registrations as compacted and moves the position to the start of the remaining history. It does
// nothing and returns false if the known compact revision does not explain the gap.
func (c *Core) LiveCompacted() bool {
	compact := c.follower.Compact()
	if compact-1 <= c.position {
		return false
	}
	for _, st := range c.streams {
		for id := range st.live {
			c.endCompacted(st, id, compact)
		}
	}
	c.jump(compact - 1)
	return true
}

// jump moves the position ahead without the changes in between. No registration of an open stream may be live.
func (c *Core) jump(position int64) {
	c.position = position
	c.window.Reset(c.position)
	for _, st := range c.streams {
		st.endInterval(c.position)
	}
	for r := c.futures.first(); r != nil && r.covered <= c.position; r = c.futures.first() {
		c.futures.remove(r)
		c.place(r)
	}
	for _, i := range c.follower.Jump(c.position) {
		c.accept(i)
	}
}

// Relieved resumes catch-up for a stream's registrations that were paused by backpressure. Call it when the
// stream's queue has capacity again.
func (c *Core) Relieved(streamID uint64) {
	st := c.streams[streamID]
	if st == nil {
		return
	}
	for r := range st.parked {
		delete(st.parked, r)
		c.place(r)
	}
}

// Watched reports whether the hub has any registrations.
func (c *Core) Watched() bool {
	for _, st := range c.streams {
		if st.count() > 0 {
			return true
		}
	}
	return false
}

// Tick retries the registrations whose history scan hit a compaction, and allows streams without
// deliveries to send a watermark.
func (c *Core) Tick() {
	for _, st := range c.streams {
		st.queue.Tick()
		if len(st.regs) == 0 {
			st.regs = nil // maps do not shrink
		}
	}
	again := c.again
	c.again = nil
	for _, r := range again {
		if r.place == placeAgain {
			c.place(r)
		}
	}
}

func (c *Core) endCompacted(st *stream, id uint64, compact int64) {
	c.remove(st, id)
	st.queue.End(&watchv1.Ended{Id: id, CompactRevision: compact})
}
