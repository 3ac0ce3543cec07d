package hub

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// Config is what a Core needs to know.
type Config struct {
	ClusterID   uint64
	WindowBytes int
	Limits      Limits
	Follower    window.Limits
}

// Core is the state of a hub. Make one with New.
type Core struct {
	limits   Limits
	follower *window.Follower
	window   *window.Window
	// position is the live position: everything up to it was matched for the live registrations.
	position int64
	live     *match.Index
	streams  map[uint64]*stream
	closed   []*stream // whose registrations are still being removed

	unplaced map[*registration]struct{}
	futures  line
	ready    line            // for the sweep that runs or comes next
	late     line            // for the sweep after it
	again    []*registration // wait for the next Tick
	sweep    *pass
	passes   map[uint64]*pass
	lastPass uint64
	// near is for those that miss little before the window, far for the others.
	near, far lane

	waiters map[keyAt][]waiter
	toLook  []keyAt
	dropped int // deliveries that outgrew their room

	effects    []Effect
	dispatched []Dispatched
	overflowed []refusal // scratch of one dispatch
}

// refusal is registrations whose delivery was not taken: there was no room for it, or, where compact is set, no message could carry it.
type refusal struct {
	stream  *stream
	ids     []uint64
	compact int64
}

// stream is one proxy's stream.
type stream struct {
	id    uint64
	queue *egress.Queue
	// live are the registrations that joined: nothing is kept of them but the group that they are in. regs are the others.
	live   map[uint64]*match.Group
	regs   map[uint64]*registration
	parked map[*registration]struct{}

	// held are intervals with deliveries that wait for previous values, oldest first; current is of the one that is being
	// dispatched. heldGroups counts deliveries per group in both.
	held       []heldInterval
	current    []*delivery
	heldGroups map[match.Spec]int
	heldBytes  int
	// pastBytes is what passes hold for the stream, for the same reason.
	pastBytes int
	// excess is by how much previous values have made the deliveries of both larger than they were counted, except whole; see grow.
	excess int
	whole  *delivery
	// large is the range of the last delivery that was dropped, largeBytes the size of its values: a watch that is registered anew
	// need not find that out again.
	large      match.Range
	largeBytes int
}

// New makes a core without a position.
func New(config Config) *Core {
	return &Core{
		limits:   config.Limits,
		follower: window.NewFollower(config.ClusterID, config.Follower),
		window:   window.New(config.WindowBytes),
		live:     match.NewIndex(),
		streams:  map[uint64]*stream{},
		unplaced: map[*registration]struct{}{},
		passes:   map[uint64]*pass{},
		near:     lane{fetching: map[match.Range]*pass{}},
		far:      lane{fetching: map[match.Range]*pass{}},
		waiters:  map[keyAt][]waiter{},
	}
}

// Take gives the effects of the calls since the last Take.
func (c *Core) Take() []Effect {
	c.flushLookUps()
	effects := c.effects
	c.effects = nil
	return effects
}

// Dispatched yields the intervals that went to the live registrations since the last call, and lets them go.
func (c *Core) Dispatched(yield func(Dispatched) bool) {
	for _, d := range c.dispatched {
		if !yield(d) {
			break
		}
	}
	clear(c.dispatched)
	c.dispatched = c.dispatched[:0]
}

// Need says what the live position misses, if anything.
func (c *Core) Need() (window.Need, bool) { return c.follower.Need() }

// HasLeader is what the feed last said.
func (c *Core) HasLeader() bool { return c.follower.HasLeader() }

// Stats is what a Core measures.
type Stats struct {
	Streams, Registrations, Live int
	Position, Head, WindowBase   int64
	WindowBytes                  int
	Refused                      uint64
}

// Stats gives the present figures.
func (c *Core) Stats() Stats {
	s := Stats{
		Streams: len(c.streams), Live: c.live.Len(),
		Position: c.position, Head: c.follower.Head(), WindowBase: c.window.Base(), WindowBytes: c.window.Bytes(),
		Refused: c.follower.Refused(),
	}
	for _, st := range c.streams {
		s.Registrations += st.count()
	}
	return s
}

// Open begins a stream, under an id that was never used before.
func (c *Core) Open(id uint64, queue *egress.Queue) {
	c.streams[id] = &stream{
		id: id, queue: queue, live: map[uint64]*match.Group{}, parked: map[*registration]struct{}{}, heldGroups: map[match.Spec]int{},
	}
	if c.follower.Started() {
		queue.Start(c.position)
	}
}

// Close ends a stream. Its registrations get nothing more; Work removes them, a bounded number at a time.
func (c *Core) Close(id uint64) {
	st := c.streams[id]
	if st == nil {
		return
	}
	st.held, st.current = nil, nil
	delete(c.streams, id)
	c.closed = append(c.closed, st)
}

// removeClosed removes some registrations of closed streams.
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

// Register adds a registration to a stream. An id that the stream has already is passed over.
func (c *Core) Register(streamID uint64, asked *watchv1.Registration) {
	st := c.streams[streamID]
	if st == nil || st.has(asked.GetId()) {
		return
	}
	if c.follower.Started() && asked.GetNextRevision()-1 == c.position { // as of most, which need nothing but that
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

// Cancel ends a registration.
func (c *Core) Cancel(streamID, id uint64) {
	if st := c.streams[streamID]; st != nil {
		c.remove(st, id)
	}
}

// Know takes in that a revision exists.
func (c *Core) Know(head int64) { c.follower.Know(head) }

// Receive takes in a message of the feed or of an unfiltered history.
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

// begin gives the hub its first position.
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

// LiveCompacted takes in that no node has the history that Need asked for: the live registrations end, and the position
// jumps to where history begins. It does nothing, and returns false, while no compact revision beyond the position is
// known.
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
	c.position = compact - 1
	c.window.Reset(c.position)
	for _, st := range c.streams {
		c.mark(st, c.position)
	}
	for r := c.futures.first(); r != nil && r.covered <= c.position; r = c.futures.first() {
		c.futures.remove(r)
		c.place(r)
	}
	for _, i := range c.follower.Jump(c.position) {
		c.accept(i)
	}
	return true
}

// Relieved takes in that a stream's queue has room again.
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

// Watched tells whether there is any registration.
func (c *Core) Watched() bool {
	for _, st := range c.streams {
		if st.count() > 0 {
			return true
		}
	}
	return false
}

// Tick tries again what had to wait for something to be learned, and lets streams without deliveries hear where the hub stands.
func (c *Core) Tick() {
	for _, st := range c.streams {
		st.queue.Tick()
		if len(st.regs) == 0 {
			st.regs = nil // a map keeps the size that it once had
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
