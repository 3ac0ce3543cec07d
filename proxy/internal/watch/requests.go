package watch

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// invalidID is the watch ID of responses that belong to no watch (clientv3.InvalidWatchID). As in
// etcd, a client may still choose it for a watch.
const invalidID = -1

// Error messages from etcd's mvcc package, which clients receive as cancel reasons.
const (
	reasonEmptyRange  = "mvcc: watcher range is empty"
	reasonDuplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
)

// Request processes a client request and takes ownership of it.
func (c *Core) Request(request *pb.WatchRequest) {
	if request.GetProgressRequest() != nil || request.GetCreateRequest().GetWatchId() != 0 {
		c.pinned = true
	}
	if len(c.pending) > 0 || request.GetCreateRequest() != nil {
		c.pending = append(c.pending, request)
		return
	}
	c.handle(request, nil)
}

// AwaitingBarrier returns the number of requests that wait for BarrierDone. A barrier started after this call is
// valid for all of them.
func (c *Core) AwaitingBarrier() int { return len(c.pending) }

// NeedsQuorum reports whether the first request that waits needs a barrier from a quorum. The rights in force
// refuse that request, but its permission may be new.
func (c *Core) NeedsQuorum() bool {
	return len(c.pending) > 0 && !c.permits(rangeOf(c.pending[0].GetCreateRequest()))
}

// BarrierDone processes the first n requests that wait, and those that only waited for their turn behind them. It
// stops at a request that needs a quorum, unless the barrier is from one.
func (c *Core) BarrierDone(n int, barrier Barrier) {
	barrier.Header.Revision = max(barrier.Header.Revision, c.header.Revision) // another member may be behind
	c.header = barrier.Header
	for ; len(c.pending) > 0; n-- {
		request := c.pending[0]
		if request.GetCreateRequest() != nil && (n <= 0 || barrier.Source != FromQuorum && c.NeedsQuorum()) {
			return
		}
		c.pending[0] = nil
		c.pending = dropFirst(c.pending, 1)
		c.handle(request, &barrier)
	}
}

// handle executes one request. It ignores unknown request types, as etcd does.
func (c *Core) handle(request *pb.WatchRequest, barrier *Barrier) {
	switch union := request.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		if union.CreateRequest != nil {
			c.create(union.CreateRequest, barrier)
		}
	case *pb.WatchRequest_CancelRequest:
		if union.CancelRequest != nil {
			c.cancel(union.CancelRequest.GetWatchId(), "")
		}
	case *pb.WatchRequest_ProgressRequest:
		if union.ProgressRequest != nil && c.live > 0 { // etcd does not respond on a stream without watches
			c.asked++
		}
	}
}

// create answers a create request. The watch gets no events until a quorum has checked it. That also applies
// without auth, because one member may not know yet that auth has been enabled.
func (c *Core) create(request *pb.WatchCreateRequest, barrier *Barrier) {
	w, at, reason := c.admit(request, barrier.Header.Revision)
	if reason != "" {
		c.control(wire.WatchHead{
			Header: barrier.Header, WatchID: invalidID, Created: true, Canceled: true, CancelReason: reason,
		})
		return
	}
	c.watches.insert(at, w)
	c.live++
	c.answer(entry{creates: w})
	if barrier.Source == FromQuorum {
		c.begin(w, barrier)
		return
	}
	fromNow := request.GetStartRevision() == 0
	w.catchesUp = !fromNow
	c.checks = append(c.checks, check{created: w, fromNow: fromNow})
}

// begin registers a new watch with a hub, or ends it if its start revision is compacted.
func (c *Core) begin(w *Watch, barrier *Barrier) {
	w.sentRevision = max(w.sentRevision, barrier.Header.Revision)
	w.startsAtCompaction, w.catchesUp = w.start == barrier.CompactRevision, w.start <= barrier.Header.Revision
	if w.start < barrier.CompactRevision { // a watch may start at the compact revision itself
		c.endCompacted(w, barrier.CompactRevision)
		return
	}
	c.enter(w, registered)
}

// admit validates request and returns the new watch and its index in c.watches, or etcd's cancel
// reason.
func (c *Core) admit(request *pb.WatchCreateRequest, revision int64) (w *Watch, at int, reason string) {
	key, end := rangeOf(request)
	start := request.GetStartRevision()
	if start < 0 {
		return nil, 0, rpctypes.ErrCompacted.Error()
	}
	switch refusal := c.deny(key, end); {
	case refusal != "":
		return nil, 0, refusal
	case end != "" && end != "\x00" && key >= end:
		return nil, 0, reasonEmptyRange
	}
	id := request.GetWatchId()
	at, taken := c.find(id)
	switch {
	case id == 0:
		for at, taken = c.find(c.nextID); taken; at, taken = c.find(c.nextID) {
			c.nextID++
		}
		id = c.nextID
		c.nextID++
	case taken:
		return nil, 0, reasonDuplicateID
	}
	if start == 0 {
		start = revision + 1
	}
	return &Watch{
		Key: key, End: end, PreviousKV: request.GetPrevKv(),
		NoPut:    slices.Contains(request.GetFilters(), pb.WatchCreateRequest_NOPUT),
		NoDelete: slices.Contains(request.GetFilters(), pb.WatchCreateRequest_NODELETE),
		fragment: request.GetFragment(),
		id:       id, start: start, sentRevision: revision, covered: start - 1,
		notify: request.GetProgressNotify(), idle: true,
	}, at, ""
}

func rangeOf(request *pb.WatchCreateRequest) (key, end string) {
	const smallestKey = "\x00"
	return cmp.Or(nocopy.String(request.GetKey()), smallestKey), nocopy.String(request.GetRangeEnd())
}

// cancel ends a watch, with a reason unless the client asked for it. It silently ignores an unknown ID, as
// etcd does.
func (c *Core) cancel(id int64, reason string) {
	at, ok := c.find(id)
	if !ok {
		return
	}
	w := c.watches.all[at]
	wasSuspended := w.state == suspended
	c.enter(w, canceled)
	c.watches.left()
	if wasSuspended {
		c.suspended.left()
	}
	c.settled(w)
	head := c.head(w)
	head.Canceled, head.CancelReason = true, reason
	if parted := c.forget(w); parted {
		c.ready[0] = entry{control: &head} // after a non-final fragment, clientv3 drops a response for another watch
		c.answers++
		return
	}
	c.control(head)
}

// forget drops the events buffered for w; its entry in the response queue then produces nothing. It
// reports whether w was partway through a fragmented revision, in which case that entry is at the
// front of the queue.
func (c *Core) forget(w *Watch) (parted bool) {
	c.drop(w)
	if parted = len(c.fragments) > 0 && c.ready[0].watch == w; parted {
		c.dropFragments()
	}
	w.finish = 0
	c.Resume()
	return parted
}

// Tick ends a progress interval. It queues a notification for each watch that requested them and
// was sent no events since the last Tick.
func (c *Core) Tick() {
	for _, w := range c.watches.all {
		if !w.notify || w.ended() {
			continue
		}
		if w.idle {
			w.notify = false
			c.ready = append(c.ready, entry{watch: w, notice: true})
		}
		w.idle = true
	}
}
