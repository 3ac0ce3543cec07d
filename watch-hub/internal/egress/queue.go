// Package egress queues the responses that a hub sends to one proxy.
//
// A Queue holds an ordered sequence of deliveries, end notices, join notices and watermarks. A
// watermark is the hub's live position, the revision up to which it has matched all changes: everything up to
// it has already been queued. It becomes the end of a response's stream-wide interval (LiveFrom, LiveTo].
// Consecutive watermarks are merged, and a watermark on its own is sent at most once per Tick unless the
// receiver asked for it with Want. An idle receiver therefore costs almost nothing, whatever the write rate.
//
// A registration's entries keep their order, and a watermark is never sent ahead of the earlier entries
// of a registration that has joined. Catch-up deliveries wait in a separate backlog, of which each response
// carries a part, so that a long catch-up does not delay live events on a slow link.
//
// Memory is bounded: Deliver fails when the queue is full, and the caller then ends the
// affected registrations. End notices, join notices and watermarks are always accepted because the
// number of registrations bounds their number.
//
// The receiver accepts an interval only if it starts at or below the receiver's position, and drops
// events that it already has. Take therefore extends a live delivery's interval down to the lowest
// position that the receiver can have. That is the last live position sent or, if lower, the
// earlier position of a registration that joins in the same response, because the receiver
// processes a response's deliveries before its joins.
//
// All methods are safe for concurrent use.
package egress

import (
	"slices"
	"sync"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// Limits bounds the size of a Queue and its responses.
type Limits struct {
	// QueueBytes limits the queued deliveries. A delivery of any size is accepted while the total
	// is below the limit.
	QueueBytes int
	// ResponseBytes limits the deliveries in one response. A larger delivery is sent alone. The backlog
	// adds about a quarter of it.
	ResponseBytes int
	// ResponseEntries limits the number of entries in one response, and separately those of the backlog.
	ResponseEntries int
}

// DefaultLimits returns the limits that a hub uses for each proxy.
func DefaultLimits() Limits {
	return Limits{QueueBytes: 32 << 20, ResponseBytes: 1 << 20, ResponseEntries: 4096}
}

// entry is one queued item. At most one of delivery, ended, joined and watermark is set; Leave queues an
// empty entry.
type entry struct {
	delivery  *watchv1.Delivery
	ended     *watchv1.Ended
	joined    []uint64
	watermark int64

	from  int64 // for joined: the receiver had at least this revision for each of them
	bytes int
}

// Queue is the send queue of one stream. Create one with New.
type Queue struct {
	limits Limits

	mu      sync.Mutex
	entries []entry
	bytes   int // of entries
	backlog backlog
	sent    int64 // LiveTo revision of the last response
	marked  int64 // highest watermark queued
	wanted  int64 // the receiver is waiting for a watermark at or above this
	// throttled is true if a response was taken since the last Tick. It throttles lone watermarks.
	throttled bool
	armed     bool
	leaving   bool
	// lagging is set when the queue is over half full and cleared when it drains to a quarter.
	lagging bool
	// working is the number of further calls to Heartbeat that report work in progress; see Working.
	working int
}

// New returns an empty Queue whose first response starts at revision 0 unless Start is called.
func New(limits Limits) *Queue {
	return &Queue{limits: limits, backlog: backlog{partBytes: limits.ResponseBytes / 4}}
}

// Start sets the revision at which the first response starts. It has no effect if entries are queued or that
// revision is already set.
func (q *Queue) Start(position int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.empty() && q.sent == 0 {
		q.sent = position
	}
}

// Deliver queues a delivery of the given size in bytes, and may modify it. live must be true if Join was called for its
// registrations, and false otherwise. If the queue is full, Deliver queues nothing and returns false.
func (q *Queue) Deliver(d *watchv1.Delivery, live bool, bytes int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size() >= q.limits.QueueBytes {
		return false
	}
	switch ids := d.GetRegistrations(); {
	case !live:
		q.backlog.deliver(d, ids, bytes)
	case len(q.backlog.behind) == 0 || !slices.ContainsFunc(ids, q.backlog.has):
		q.add(entry{delivery: d, bytes: bytes})
	default:
		if freeBytes := q.limits.QueueBytes - q.size(); q.backlog.outgrown(freeBytes < q.limits.QueueBytes/8) {
			q.add(q.backlog.release(freeBytes / 2)...) // the other half is for the next live deliveries
		}
		if d.Registrations = q.backlog.divert(d, bytes); len(d.GetRegistrations()) > 0 {
			q.add(entry{delivery: d, bytes: bytes})
		}
	}
	q.lagging = q.lagging || q.size() > q.limits.QueueBytes/2
	return true
}

// add appends entries that bypass the backlog. The caller must hold q.mu.
func (q *Queue) add(entries ...entry) {
	for _, e := range entries {
		q.bytes += e.bytes
	}
	q.entries = append(q.entries, entries...)
}

// size returns the size of all queued deliveries. The caller must hold q.mu.
func (q *Queue) size() int { return q.bytes + q.backlog.bytes }

// empty reports whether nothing is queued. The caller must hold q.mu.
func (q *Queue) empty() bool { return len(q.entries)+len(q.backlog.entries) == 0 }

// End queues a notice that a registration has ended.
func (q *Queue) End(e *watchv1.Ended) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.backlog.end(e) {
		q.entries = append(q.entries, entry{ended: e})
	}
}

// Join queues a notice that registration id has caught up and is now live. The receiver must need no events
// at or below revision from for it.
func (q *Queue) Join(id uint64, from int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.backlog.join(id, from) {
		return
	}
	if n := len(q.entries); n > 0 && q.entries[n-1].joined != nil {
		last := &q.entries[n-1]
		last.joined, last.from = append(last.joined, id), min(last.from, from)
		return
	}
	q.entries = append(q.entries, entry{joined: []uint64{id}, from: from})
}

// SetWatermark queues a watermark: a notice that all deliveries to live registrations up to the given
// revision have been queued.
func (q *Queue) SetWatermark(position int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.working = 0 // no earlier delivery is held back any more
	if position <= max(q.sent, q.marked) {
		return // avoid sending an empty response
	}
	q.marked = position
	if n := len(q.entries); n > 0 && q.entries[n-1].watermark > 0 {
		q.entries[n-1].watermark = position
		return
	}
	q.entries = append(q.entries, entry{watermark: position})
}

// Leave asks the receiver to move to another hub.
func (q *Queue) Leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leaving = true
	// An empty entry keeps the queue non-empty until the request has been sent.
	q.entries = append(q.entries, entry{})
}

// Lagging reports whether the receiver is so slow that some catch-up must pause; see MustPause. It
// stays true until the queue has drained to a quarter of its limit.
func (q *Queue) Lagging() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lagging
}

// MustPause reports whether the catch-up of registration id must wait until the queue stops lagging. One that has
// little in the backlog may continue until the queue is three quarters full, so a short catch-up does not wait
// for a long one.
func (q *Queue) MustPause(id uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lagging && (q.backlog.far(id) || q.size() > q.limits.QueueBytes-q.limits.QueueBytes/4)
}

// Bytes returns the size of the queued deliveries.
func (q *Queue) Bytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.size()
}

// NextBacklogBytes returns about how much of the backlog the next response will contain.
func (q *Queue) NextBacklogBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.backlog.nextBytes()
}

// Arm reports whether the caller must schedule a call to Take. It returns true if the queue has
// something to send without delay, and then returns false until the next Take.
func (q *Queue) Arm() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.armed || !q.urgent() {
		return false
	}
	q.armed = true
	return true
}

// urgent reports whether the queue holds anything other than a throttled watermark. The caller must
// hold q.mu.
func (q *Queue) urgent() bool {
	if len(q.entries) != 1 || q.entries[0].watermark == 0 || len(q.backlog.entries) > 0 {
		return !q.empty()
	}
	return !q.throttled || q.sent < q.wanted
}

// Tick allows the next watermark to be sent on its own.
func (q *Queue) Tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.throttled = false
}

// Want disables watermark throttling until a watermark at or above position has been sent.
func (q *Queue) Want(position int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wanted = max(q.wanted, position)
}

// Wanted returns the highest position passed to Want.
func (q *Queue) Wanted() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.wanted
}

// Take returns the next response, or nil if the queue is empty, and whether the queue has just
// stopped lagging. A response is never empty, so no flow-control credit is wasted.
func (q *Queue) Take() (response *watchv1.HubResponse, relieved bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.armed = false
	if q.empty() {
		return nil, false
	}
	response = &watchv1.HubResponse{LiveFrom: q.sent, LiveTo: q.sent, Leaving: q.leaving}
	n, bytes, low := 0, 0, q.sent
	for ; n < len(q.entries) && n < q.limits.ResponseEntries; n++ {
		e := &q.entries[n]
		if bytes > 0 && bytes+e.bytes > q.limits.ResponseBytes {
			break
		}
		bytes += e.bytes
		if e.joined != nil {
			low = min(low, e.from)
		}
		put(response, e, low)
	}
	q.drop(n)
	q.bytes -= bytes
	q.backlog.take(response, q.limits.ResponseEntries)
	q.sent, q.throttled = response.LiveTo, true
	if q.lagging && q.size() <= q.limits.QueueBytes/4 {
		q.lagging, relieved = false, true
	}
	return response, relieved
}

// put adds e to response. It extends a delivery's interval down to low, the lowest revision that the
// receiver can be at.
func put(response *watchv1.HubResponse, e *entry, low int64) {
	switch {
	case e.delivery != nil:
		e.delivery.From = min(e.delivery.From, low)
		response.Deliveries = append(response.Deliveries, e.delivery)
	case e.ended != nil:
		response.Ended = append(response.Ended, e.ended)
	case e.joined != nil:
		response.Joined = append(response.Joined, e.joined...)
	case e.watermark > 0:
		response.LiveTo = max(response.LiveTo, e.watermark)
	}
}

// drop removes the first n entries and moves the others to the front to reuse the array.
func (q *Queue) drop(n int) {
	q.entries = slices.Delete(q.entries, 0, n)
	const keep = 1 << 12
	if len(q.entries) == 0 && cap(q.entries) > keep {
		q.entries = nil
	}
}

// workingHeartbeats is the number of heartbeats that one call to Working applies to. Heartbeats are sent
// at most once per second.
const workingHeartbeats = 6

// Working records that deliveries and the watermarks after them are held back, and that the values
// they need are being fetched.
func (q *Queue) Working() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.working = workingHeartbeats
}

// Heartbeat returns a heartbeat response. Its interval is normally empty. After Working, it repeats the
// end of the last interval instead, because the receiver treats a hub that sends only empty
// intervals without advancing as lagging.
func (q *Queue) Heartbeat() *watchv1.HubResponse {
	q.mu.Lock()
	defer q.mu.Unlock()
	response := &watchv1.HubResponse{LiveFrom: q.sent, LiveTo: q.sent}
	if q.working > 0 && q.sent > 0 {
		response.LiveFrom--
		q.working--
	}
	return response
}

// Sent returns the revision at which the stream-wide interval of the last response ended (its LiveTo).
func (q *Queue) Sent() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sent
}
