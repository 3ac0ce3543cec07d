package watch

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// Limits bounds the responses and memory of one client stream.
type Limits struct {
	// ResponseBytes limits the size of a response. A single revision may exceed it.
	ResponseBytes int
	// FragmentBytes limits the size of a response for a watch that requested fragments.
	FragmentBytes int
	// BufferBytes limits the events buffered for the client. One delivery may exceed it. A client
	// that has stopped reading has a lower limit; see Core.At.
	BufferBytes int
}

// DefaultLimits returns limits that keep responses small, because one that gRPC has accepted cannot be taken back
// from a client that has stopped reading.
func DefaultLimits() Limits {
	return Limits{ResponseBytes: 64 << 10, FragmentBytes: 2 << 20, BufferBytes: 16 << 20}
}

// Barrier says how far the cluster's history reached at some time after a request arrived.
type Barrier struct {
	Header          wire.Header
	CompactRevision int64
	Source          Source
}

// Source says where a Barrier comes from, and so which changes it may lack.
type Source uint8

// The sources. Each covers all that the connection has seen, and all that the proxy has acknowledged.
const (
	// FromQuorum is a linearizable read, or the state of any member while there is no quorum.
	FromQuorum Source = iota
	// FromMember is the state of one member that follows the leader. It may lack the latest writes.
	FromMember
	// FromProxy is what a proxy knows without asking a member. It may be as old as the proxy's last periodic read.
	FromProxy
)

// Position is the revision up to which one hub stream has delivered all events of its caught-up watches. The
// stream raises it after those deliveries. Any Core may read it concurrently.
type Position struct{ revision atomic.Int64 }

// Raise advances the position to revision if that is higher.
func (p *Position) Raise(revision int64) {
	if revision > p.revision.Load() {
		p.revision.Store(revision)
	}
}

// Revision returns the position.
func (p *Position) Revision() int64 { return p.revision.Load() }

// Effects holds the requests to send to the hubs. Drop must be executed before Register.
type Effects struct {
	// Drop lists the IDs of the registrations to cancel.
	Drop []uint64
	// Register lists the watches to register with a hub.
	Register []Registration
	// Holes is the number of watches that register again because of a gap in their hub's stream.
	Holes int
	// Denied lists watches for the audit log.
	Denied []Denial
}

// Registration is a request to register a watch with a hub. The caller passes its ID and Watch back
// to the Core with each of the hub's messages for it.
type Registration struct {
	ID uint64
	*Watch
	// Next is the first revision that the watch needs.
	Next int64
}

// Spec describes what a watch matches. It is immutable, so any goroutine may read it.
type Spec struct {
	// Key and End use etcd's encoding: End is empty for a single key, and "\x00" for all keys from
	// Key on.
	Key, End                    string
	NoPut, NoDelete, PreviousKV bool

	fragment bool // a large revision may be split into fragments
}

// Core is the state of one client stream. It is not safe for concurrent use.
type Core struct {
	limits Limits
	memory Memory
	// newID returns a registration ID that is unique within this process.
	newID func() uint64

	header  wire.Header // from the last barrier that answered a request
	rights  *Rights
	watches roster // sorted by ID; a map would use several times the memory
	nextID  int64
	// live is the number of watches that have not ended.
	live int
	// pending holds the create requests that wait for a barrier, and the requests behind them.
	pending []*pb.WatchRequest
	// checks holds the watches that wait for a barrier from a quorum. No request waits behind them.
	checks []check
	ready  []entry
	// answers is the number of entries in ready that respond to a client request. The others are
	// events and periodic notifications.
	answers int
	// bytes is the total size of the buffered events.
	bytes int
	// unread is the part of them that was already buffered at unreadSince; see Yield.
	unread      int
	unreadSince time.Time
	// waitingSince is when At first saw buffered events since the client last read, or zero.
	// stopped is true once the client is considered to have stopped reading.
	waitingSince time.Time
	stopped      bool
	// lastBytes holds the event sizes of the last two responses. One response is taken while the
	// previous one is still in transit.
	lastBytes [2]int
	// suspended holds the suspended watches, oldest first.
	suspended roster
	// owed, if not nil, is the watch that had been suspended longest when watches were last resumed. Its next
	// delivery is accepted even if the buffer is full.
	owed  *Watch
	spare *run // kept for reuse, since a watch's queue usually holds one element
	// fragments holds the unsent fragments for the watch at the front of ready, and fragmented their events.
	fragments        []wire.Parts
	fragmented       *wire.Events
	fragmentRevision int64
	// parts and held are scratch space for one response.
	parts [][]byte
	held  []*wire.Events
	// asked is the number of progress requests waiting for Progress. due is the target revision of
	// the last progress response, or 0 once a response has reached it.
	asked int
	due   int64
	// wanted is true if a progress request was deferred because no watch had caught up far enough for a
	// notification.
	wanted bool
	// pinned is true once the client has chosen a watch ID or requested progress. Nothing would repeat such a
	// request on another stream.
	pinned  bool
	effects Effects
}

// entry is an item in the response queue: a prepared response, a watch's events, or a progress
// notification that is computed when it reaches the front.
type entry struct {
	control *wire.WatchHead
	// creates is the watch whose created response is to be sent.
	creates *Watch
	watch   *Watch
	notice  bool
	// all marks the response to a client's progress request.
	all bool
}

// isAnswer reports whether e responds to a client request.
func (e *entry) isAnswer() bool { return e.control != nil || e.creates != nil || e.all }

// Watch is one client watch. Only Spec may be used concurrently with the Core. There may be a great
// many idle watches, so temporary state that few of them need is stored elsewhere.
type Watch struct {
	Spec

	id int64
	// start is the first revision that the client requested.
	start int64
	// sentRevision is the highest header revision sent for this watch.
	sentRevision int64
	// order checks the revisions of the events and progress notifications that are sent.
	order invariants.Rising

	reg     uint64 // ID of the latest registration, which holds only in the state registered
	covered int64
	feed    *Position

	// last is the newest element of a circular list of buffered events, so last.next is the oldest. It is nil
	// if nothing is buffered.
	last *run
	// finish is the compact revision that ended the watch. It is cleared once sent to the client.
	finish int64

	state state
	// startsAtCompaction is true if the watch starts at the compact revision, whose previous values are
	// omitted.
	startsAtCompaction bool
	// notify is true if the client wants periodic progress notifications and none is queued. idle
	// is true if no events were sent since the last Tick.
	notify, idle bool
	// announced is true once the created response was sent. clientv3 cancels any watch that it gets
	// a response for but does not know.
	announced bool
	inReady   bool
	// catchesUp is true if the watch may take long to catch up with its hub, so progress requests do not wait
	// for it.
	catchesUp bool
	// atEvent is true if the last response had events, the last of them at sentRevision.
	atEvent bool
}

// NewCore returns the state for a new stream, whose events count against memory. newID must never return the
// same ID twice in one process.
func NewCore(limits Limits, memory Memory, newID func() uint64) *Core {
	return &Core{limits: limits, memory: memory, newID: newID}
}

// Take returns the effects accumulated since the last Take.
func (c *Core) Take() Effects {
	e := c.effects
	if len(e.Drop) > 0 || len(e.Register) > 0 || len(e.Denied) > 0 { // usually false
		c.effects = Effects{}
		// Skip registrations that have already been dropped, because Drop is executed first.
		e.Register = slices.DeleteFunc(e.Register, func(r Registration) bool { return !r.Registered(r.ID) })
	}
	return e
}

// Backlog returns the number of pending requests and unsent responses to requests. The caller uses
// it to stop reading from a client that sends faster than it receives. Events and periodic
// notifications do not count: a stream with many busy watches always has some queued, and its
// requests must still be read.
func (c *Core) Backlog() int { return len(c.pending) + len(c.checks) + c.asked + c.answers }

// Watches returns the number of watches that have not ended.
func (c *Core) Watches() int { return c.live }

// EachWatch calls visit for each watch that has not ended, with the revision up to which the client has been
// sent all its events.
func (c *Core) EachWatch(visit func(spec *Spec, sent int64)) {
	for _, w := range c.watches.all {
		if !w.ended() {
			visit(&w.Spec, w.sent())
		}
	}
}

// Suspended returns the number of watches that were unregistered because the client is not reading or no memory is free.
func (c *Core) Suspended() int { return c.suspended.size() }

// Close ends all watches.
func (c *Core) Close() {
	for _, w := range c.watches.all {
		if !w.ended() {
			c.enter(w, canceled)
		}
		c.drop(w)
	}
	for _, check := range c.checks {
		if check.withheld != nil {
			check.withheld.events.Release()
		}
	}
	c.dropFragments()
	c.memory.EndTurn()
	c.watches, c.suspended = roster{}, roster{}
	c.pending, c.checks, c.ready, c.owed = nil, nil, nil, nil
	c.answers, c.bytes = 0, 0
	c.asked, c.due, c.wanted = 0, 0, false
}

// Replays reports whether the watch still needs revisions from before its creation.
func (w *Watch) Replays() bool { return w.covered < w.sentRevision }

// CatchesUp reports whether the watch has started in the past or been suspended, and has not caught up since.
func (w *Watch) CatchesUp() bool { return w.catchesUp }

// Registered reports whether reg is the watch's current registration.
func (w *Watch) Registered(reg uint64) bool { return w.state == registered && w.reg == reg }

// Done reports whether the watch has ended and has no events left to send.
func (w *Watch) Done() bool { return w.ended() && w.last == nil }

// position returns the revision up to which the watch needs nothing more from a hub.
func (w *Watch) position() int64 {
	if w.feed != nil {
		return max(w.covered, w.feed.Revision())
	}
	return w.covered
}

// sent returns the revision up to which all events have been sent to the client.
func (w *Watch) sent() int64 {
	if r := w.first(); r != nil {
		return r.events.Revision(r.from) - 1
	}
	return w.position()
}

// current reports whether the watch has caught up with its hub, has reached its start revision, and has been
// sent everything up to the last header revision sent for it.
func (w *Watch) current() bool {
	return w.feed != nil && w.sent() >= w.sentRevision && !w.future()
}

// future reports whether the watch starts more than one revision after the last known revision.
func (w *Watch) future() bool { return w.start-1 > max(w.sentRevision, w.feed.Revision()) }

func (c *Core) head(w *Watch) wire.WatchHead {
	header := c.header
	header.Revision = w.sentRevision
	return wire.WatchHead{Header: header, WatchID: w.id}
}

// find returns the index or insertion point of id in c.watches, and whether the ID is in use.
func (c *Core) find(id int64) (at int, taken bool) {
	at, found := slices.BinarySearchFunc(c.watches.all, id, func(w *Watch, id int64) int { return cmp.Compare(w.id, id) })
	return at, found && c.watches.all[at].state != canceled
}

func (c *Core) control(head wire.WatchHead) { c.answer(entry{control: &head}) }

// answer adds a response to a client request at the back of the queue.
func (c *Core) answer(e entry) {
	c.ready = append(c.ready, e)
	c.answers++
}

// answerFirst adds responses to client requests at the front of the queue.
func (c *Core) answerFirst(answers ...entry) {
	c.ready = append(answers, c.ready...)
	c.answers += len(answers)
}
