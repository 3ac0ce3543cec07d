package watch

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// Limits bound one client stream.
type Limits struct {
	// ResponseBytes bounds one response, where whole revisions allow it.
	ResponseBytes int
	// FragmentBytes bounds one response of a watch that asked for fragments.
	FragmentBytes int
	// BufferBytes bounds the events that wait for the client; one delivery may exceed it. A client that has stopped reading gets
	// less: see Core.At.
	BufferBytes int
}

// DefaultLimits keep a response below the 4 MiB that a plain gRPC client takes.
func DefaultLimits() Limits {
	return Limits{ResponseBytes: 4<<20 - 64<<10, FragmentBytes: 2 << 20, BufferBytes: 16 << 20}
}

// Fence is where a linearizable observer stood after a creation arrived.
type Fence struct {
	Header          wire.Header
	CompactRevision int64
}

// Position is how far the live path of one hub stream has come. The stream raises it after it has delivered everything up
// to there; any Core may read it.
type Position struct{ revision atomic.Int64 }

// Raise moves the position forward.
func (p *Position) Raise(revision int64) {
	if revision > p.revision.Load() {
		p.revision.Store(revision)
	}
}

// Revision is the position.
func (p *Position) Revision() int64 { return p.revision.Load() }

// Effects are what the hubs must be told, in order: Drop first.
type Effects struct {
	// Drop are registrations that end.
	Drop []uint64
	// Register are watches that need a hub.
	Register []Registration
	// Holes counts those of them that need it anew because their hub left something out.
	Holes int
}

// Registration is one to be made. What a hub says for it goes back to the Core with its id and its watch.
type Registration struct {
	ID uint64
	*Watch
	// Next is the first revision that is needed.
	Next int64
}

// Spec is what a watch is for. It never changes, so anybody may read it.
type Spec struct {
	// Key and End are in etcd's forms: End is empty for one key, and "\0" for all from Key on.
	Key, End                    string
	NoPut, NoDelete, PreviousKV bool

	fragment bool // a large revision may come in parts
}

// Core is the state of one client stream. It is not safe for use from several goroutines.
type Core struct {
	limits Limits
	// newID gives registration ids that were never used in this process.
	newID func() uint64

	header  wire.Header // of the last fence
	watches roster      // in the order of their ids; a map takes several times as much
	nextID  int64
	// live counts the watches that have not ended.
	live    int
	pending []*pb.WatchRequest
	ready   []entry
	// answers is how many of ready a client's request led to: the others are the turns of its watches.
	answers int
	// bytes of events that wait in queues.
	bytes int
	// waitingSince is when At first found events waiting after the client last took some; zero if it has not. stopped: that is long ago.
	waitingSince time.Time
	stopped      bool
	// lastBytes are those of the events in the last two responses: one is taken while the one before is still on its way.
	lastBytes [2]int
	// suspended are in the order in which they were.
	suspended roster
	// owed was suspended for longest when there was room again: its next events are taken however many others wait. Nil if there is none.
	owed  *Watch
	spare *run // to be used again: the queue of a watch mostly holds one
	// fragments are left of a response of the watch whose turn it is.
	fragments [][]byte
	parts     [][]byte // scratch of one response
	// asked counts the progress requests that wait for Progress; due is the revision that the last answer was to reach, 0 once one has.
	asked int
	due   int64
	// wanted: a progress request found no watch that it could be answered for.
	wanted  bool
	effects Effects
}

// entry is one turn in the queue of responses: a finished response, the events of a watch, or a progress notice that is
// worked out when its turn comes.
type entry struct {
	control *wire.WatchHead
	// creates is a watch that the client is told of.
	creates *Watch
	watch   *Watch
	notice  bool
	// all: the answer to a client's progress request.
	all bool
}

// isAnswer tells whether a client's request led to the turn.
func (e *entry) isAnswer() bool { return e.control != nil || e.creates != nil || e.all }

// Watch is one watch of the client. All but its Spec is the Core's. There may be very many that are idle: what few need for a
// while is kept elsewhere.
type Watch struct {
	Spec

	id int64
	// start is the first revision that the client wants.
	start int64
	// told is the highest revision that a header on this watch carried.
	told int64

	reg     uint64 // the present registration, 0 if there is none
	covered int64
	feed    *Position

	// last is the newest of the runs that wait for the client, in a ring: what follows it is the oldest. Nil if none waits.
	last *run
	// finish is the compact revision that ended the watch, until the client is told.
	finish int64

	// compacted: it was made to start at the compact revision, and what keys held before that is no longer told.
	compacted bool
	// notify: the client wants notices while idle, and none waits for it; idle: nothing was sent since the last tick.
	notify, idle bool
	// announced: the client was told that the watch is there. To clientv3 a response for any other is a stray, and it cancels it.
	announced bool
	inReady   bool
	// catchesUp: it may be long until it joins the live path, so progress requests do not wait for it.
	catchesUp bool
	// ended watches keep their id until they are canceled by the client, as in etcd.
	ended, canceled bool
}

// NewCore makes the state of a new stream. newID must never give the same id twice in one process.
func NewCore(limits Limits, newID func() uint64) *Core {
	return &Core{limits: limits, newID: newID}
}

// Take gives the effects since the last Take.
func (c *Core) Take() Effects {
	e := c.effects
	if len(e.Drop) > 0 || len(e.Register) > 0 { // mostly not
		c.effects = Effects{}
		// What was made and ended in between must not be made: its Drop comes first.
		e.Register = slices.DeleteFunc(e.Register, func(r Registration) bool { return r.reg != r.ID })
	}
	return e
}

// Backlog is the number of requests that wait and of answers to them, for the caller to stop reading from a client that asks more
// than it takes. Events and notices do not count: where many watches are busy some always wait, and the client must be heard.
func (c *Core) Backlog() int { return len(c.pending) + c.asked + c.answers }

// Watches is the number of watches that live.
func (c *Core) Watches() int { return c.live }

// Suspended is the number of watches that were taken off their hub because the client does not read.
func (c *Core) Suspended() int { return c.suspended.size() }

// Close ends all watches.
func (c *Core) Close() {
	for _, w := range c.watches.all {
		c.unregister(w)
	}
	c.watches, c.suspended = roster{}, roster{}
	c.pending, c.ready, c.fragments, c.owed = nil, nil, nil, nil
	c.answers, c.bytes, c.live = 0, 0, 0
	c.asked, c.due, c.wanted = 0, 0, false
}

// position is up to where the watch needs nothing more from a hub.
func (w *Watch) position() int64 {
	if w.feed != nil {
		return max(w.covered, w.feed.Revision())
	}
	return w.covered
}

// sent is up to where the client was sent everything.
func (w *Watch) sent() int64 {
	if r := w.first(); r != nil {
		return r.events.Revision(r.from) - 1
	}
	return w.position()
}

// current: in the live path, started, and not behind what the client was told.
func (w *Watch) current() bool {
	return !w.ended && w.feed != nil && w.sent() >= w.told && !w.future()
}

// future: it starts beyond the revision after the last that is known to exist.
func (w *Watch) future() bool { return w.start-1 > max(w.told, w.feed.Revision()) }

func (c *Core) head(w *Watch) wire.WatchHead {
	header := c.header
	header.Revision = w.told
	return wire.WatchHead{Header: header, WatchID: w.id}
}

// find gives the place of a watch id, and whether it is taken.
func (c *Core) find(id int64) (at int, taken bool) {
	at, found := slices.BinarySearchFunc(c.watches.all, id, func(w *Watch, id int64) int { return cmp.Compare(w.id, id) })
	return at, found && !c.watches.all[at].canceled
}

func (c *Core) control(head wire.WatchHead) { c.answer(entry{control: &head}) }

// answer gives an answer its turn behind all others.
func (c *Core) answer(e entry) {
	c.ready = append(c.ready, e)
	c.answers++
}

// answerFirst gives answers their turns before all others.
func (c *Core) answerFirst(answers ...entry) {
	c.ready = append(answers, c.ready...)
	c.answers += len(answers)
}
