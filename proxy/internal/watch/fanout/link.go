package fanout

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
)

// linkLimits returns the limits of the send queue to one hub. When it is full, registrations wait
// in Hubs. Cancellations are exempt from the limit, because each follows a larger registration.
func linkLimits() flowcontrol.Limits {
	return flowcontrol.Limits{
		QueueItems: math.MaxInt, QueueBytes: 256 << 20, SmallBytes: cancelBytes, BatchItems: 4 << 10, BatchBytes: 1 << 20,
	}
}

// Approximate memory size of a queued change, excluding keys.
const (
	cancelBytes   = 16
	registerBytes = 256
)

// silenceMax is how long a hub may be silent before its watches move to another. A hub sends a
// message every second. Dropped packets do not end a stream, and with connection pings alone
// watches would stall for 13 s.
const silenceMax = 5 * timing.T

// askAfter is how long a hub may be silent before it is sent a health check. It leaves time for the
// response to arrive before StaleAfter.
const askAfter = time.Second

var errSilent = errors.New("timed out waiting for a message")

// change is one registration or cancellation on its way to a hub.
type change struct {
	id    uint64
	watch *watch.Watch // nil for a cancellation
	next  int64        // the first revision that is needed
}

func (c change) size() int {
	if c.watch == nil {
		return cancelBytes
	}
	return registerBytes + len(c.watch.Key) + len(c.watch.End)
}

// hubRequest is a request with inline storage for one registration, the common case. It takes one
// allocation instead of three.
type hubRequest struct {
	watchv1.HubRequest
	registration watchv1.Registration
	only         [1]*watchv1.Registration
}

func newHubRequest(taken uint64) *hubRequest {
	r := &hubRequest{}
	r.Taken, r.Register = taken, r.only[:0]
	return r
}

// register adds a registration. The key bytes are shared with the watch, and the hub may be in this
// process, so neither side may modify them.
func (r *hubRequest) register(c change) {
	registration := &r.registration
	if len(r.Register) > 0 {
		registration = &watchv1.Registration{}
	}
	registration.Id, registration.NextRevision = c.id, c.next
	registration.Key, registration.RangeEnd = nocopy.Bytes(c.watch.Key), nocopy.Bytes(c.watch.End)
	registration.NoPut, registration.NoDelete, registration.PreviousKv = c.watch.NoPut, c.watch.NoDelete, c.watch.PreviousKV
	r.Register = append(r.Register, registration)
}

// link is one stream to one hub.
type link struct {
	hubs      *Hubs
	hub       routing.Hub
	cancel    context.CancelFunc
	sendQueue *flowcontrol.Lane[change]
	began     time.Time
	// leaving is set if the hub is draining.
	leaving atomic.Bool
	// lag is how long the hub had lacked a known revision at its last message, as a time.Duration.
	lag atomic.Int64
	// unfitSince is when the hub began to report itself unhealthy, in the representation of heard, or 0.
	unfitSince atomic.Int64
	// heard is the time of the hub's last message in nanoseconds since began, or 0 if there was
	// none. It is set to handling while a message is dispatched, so that the proxy's own slowness
	// does not count against the hub.
	heard atomic.Int64
	// These hold the revision up to which the hub has sent live changes, and the revision that a
	// progress request is waiting for.
	raiseRevision, wanted atomic.Int64

	mu   sync.Mutex
	regs map[uint64]registration

	// feed is the revision up to which the hub has sent all events of its caught-up registrations. Only the
	// receiving goroutine uses the field; the value that it points to is shared with the Cores.
	feed *watch.Position
	// clock and congestion are used only by the receiving goroutine.
	clock      hubClock
	congestion congestion
}

func newLink(h *Hubs, hub routing.Hub, cancel context.CancelFunc) *link {
	return &link{
		hubs: h, hub: hub, cancel: cancel, began: time.Now(), regs: map[uint64]registration{},
		sendQueue: flowcontrol.NewLane(linkLimits(), change.size),
	}
}

const handling = math.MaxInt64

// staleness returns for how long the hub has not shown that it has every known revision.
func (l *link) staleness(now time.Time) time.Duration {
	staleness := time.Duration(l.lag.Load()) + max(0, l.silence(now, l.heard.Load()))
	if since := l.unfitSince.Load(); since > 0 { // a hub waits as long as StaleAfter before it reports a problem
		return max(staleness, l.hubs.timing().Of(StaleAfter)+max(0, l.silence(now, since)))
	}
	return staleness
}

// stale reports whether watches should leave the hub.
func (l *link) stale(now time.Time) bool { return l.staleness(now) >= l.hubs.timing().Of(StaleAfter) }

// now returns the current time in the representation that heard uses.
func (l *link) now() int64 { return max(1, int64(time.Since(l.began))) }

// silence returns how long the hub has been silent, given the time of its last message.
func (l *link) silence(now time.Time, heard int64) time.Duration {
	return now.Sub(l.began) - time.Duration(heard)
}

// watched reports whether this hub has any registrations.
func (l *link) watched() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.regs) > 0
}

// registrations returns the registrations at this hub.
func (l *link) registrations() []placement {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]placement, 0, len(l.regs))
	for id, reg := range l.regs {
		all = append(all, placement{id, reg, l})
	}
	return all
}

// add queues a registration. It returns false if the link has ended or is full.
func (l *link) add(r request) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sendQueue.Put(change{r.ID, r.Watch, r.Next}) != nil {
		return false
	}
	l.regs[r.ID] = registration{r.Watch, r.owner}
	return true
}

// remove cancels a registration if it is at this hub.
func (l *link) remove(id uint64) {
	l.mu.Lock()
	_, ok := l.regs[id]
	delete(l.regs, id)
	l.mu.Unlock()
	if ok {
		_ = l.sendQueue.Put(change{id: id}) // it fails only if the link has ended, and with it the registration
	}
}

// close ends the link and returns the registrations that it still held.
func (l *link) close() []placement {
	l.sendQueue.Close() // add fails from now on
	return l.registrations()
}

// run serves the stream until it breaks or ctx is done.
func (l *link) run(ctx context.Context) error {
	ctx, cancelFor := context.WithCancelCause(ctx)
	cancel := func() { cancelFor(nil) }
	defer cancel()
	conn, err := l.hubs.config.Pool.Get(l.hub.Address)
	if err != nil {
		return err
	}
	decoder := &responseCodec{CodecV2: codec.New(nil)}
	stream, err := watchv1.NewHubClient(conn).Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.ForceCodecV2(decoder))
	if err != nil {
		return fmt.Errorf("fanout: open stream to hub %s: %w", l.hub.Name, err)
	}
	hello := &watchv1.HubRequest{Name: l.hubs.config.Name, MemoryLimitBytes: l.hubs.config.Memory.Limit()}
	if err := stream.Send(hello); err != nil {
		return fmt.Errorf("fanout: handshake with hub %s: %w", l.hub.Name, err)
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel()
	sending.Go(func() {
		defer cancel()
		l.send(ctx, stream)
	})
	sending.Go(func() { l.monitor(ctx, healthpb.NewHealthClient(conn), func() { cancelFor(errSilent) }) })
	for {
		response, err := stream.Recv()
		if errors.Is(context.Cause(ctx), errSilent) {
			err = errSilent
		}
		if err != nil {
			l.hubs.config.Pool.Check(l.hub.Address, err)
			return fmt.Errorf("fanout: hub %s: %w", l.hub.Name, err)
		}
		if topology := l.hubs.config.Topology; topology.Table().Remote(l.hub.Address) {
			topology.CrossZone.Add(float64(response.SizeVT()))
		}
		if l.heard.Swap(handling) == 0 {
			await.Notify(l.hubs.wake)
		}
		l.sendQueue.Taken(response.GetTaken())
		if !response.GetMarkAlone() {
			l.sendQueue.Received()
		}
		l.take(response) //nolint:contextcheck // a moved watch may open a stream to another hub
		decoder.recycle()
		l.heard.Store(l.now())
	}
}

// monitor calls silent and returns once the hub has been silent for silenceMax. A revision that
// deleted a million keys can block the stream for seconds, so monitor also sends health checks
// outside the stream, and a response counts as a message.
func (l *link) monitor(ctx context.Context, hub healthpb.HealthClient, silent func()) {
	for range await.Ticks(ctx, askAfter/2) {
		heard := l.heard.Load()
		silence := l.silence(time.Now(), heard)
		switch {
		case silence >= l.hubs.timing().Of(silenceMax):
			silent()
			return
		case heard == 0 || silence < askAfter: // the first message must arrive on the stream
			continue
		}
		asked, done := context.WithTimeout(ctx, l.hubs.timing().Of(silenceMax)-silence)
		if _, err := hub.Check(asked, &healthpb.HealthCheckRequest{}); err == nil {
			l.heard.CompareAndSwap(heard, l.now())
		}
		done()
	}
}

func (l *link) send(ctx context.Context, stream watchv1.Hub_WatchClient) {
	for {
		batch, err := l.sendQueue.Next(ctx)
		if err != nil {
			return
		}
		request := newHubRequest(batch.Taken)
		request.WantedRevision = l.wanted.Load()
		for _, c := range batch.Items {
			if c.watch == nil {
				request.Cancel = append(request.Cancel, c.id)
			} else {
				request.register(c)
			}
		}
		if stream.Send(&request.HubRequest) != nil {
			return // Recv returns the cause
		}
	}
}

// take dispatches one response. Deliveries go first. Ended registrations are next, so that the stream-wide
// revision interval does not advance a watch that the hub has dropped. Registrations that have just caught up
// (joined) are last. Nothing may refer to the response afterwards, unless it is too large for responseCodec to reuse.
func (l *link) take(r *watchv1.HubResponse) {
	if version := api.AuthVersion(r.GetAuthVersion()); version.Enabled() { // only a node can turn the checks off
		l.hubs.config.Topology.SawAuth(version)
	}
	l.observeTimes(r.GetTimes())
	for i, d := range r.GetDeliveries() {
		l.deliver(d, l.arrivalOf(r, i))
	}
	for _, e := range r.GetEnded() {
		l.ended(e)
	}
	l.live(r.GetLiveFrom(), r.GetLiveTo())
	for _, id := range r.GetJoined() {
		l.mu.Lock()
		reg, ok := l.regs[id]
		l.mu.Unlock()
		if ok {
			reg.owner.with(false, func(c *watch.Core) {
				if reg.watch.Registered(id) {
					reg.owner.delays.joined(reg.watch, max(r.GetLiveTo(), l.hubs.known.Load()))
				}
				c.Joined(reg.watch, id, r.GetLiveTo(), l.feed)
			})
		}
	}
	if r.GetLeaving() && !l.leaving.Swap(true) {
		await.Notify(l.hubs.wake)
	}
	l.judge(r)
}

// judge measures the hub's lag. A busy response can only lower it, because the proxy may be the slow
// side; the hub's own health report counts then.
func (l *link) judge(r *watchv1.HubResponse) {
	h, before := l.hubs, l.raiseRevision.Load()
	h.know(r.GetLiveTo())
	h.reached.Raise(r.GetLiveTo())
	l.raiseRevision.Store(max(before, r.GetLiveTo()))
	if before < min(r.GetLiveTo(), l.wanted.Load()) {
		close(*h.advanced.Swap(new(make(chan struct{}))))
	}
	if r.GetUnfit() {
		l.unfitSince.CompareAndSwap(0, l.now())
	} else {
		l.unfitSince.Store(0)
	}
	busy, was := len(r.GetDeliveries())+len(r.GetEnded())+len(r.GetJoined()) > 0, time.Duration(l.lag.Load())
	switch {
	case r.GetMarkAlone(): // only an acknowledgement; flow control may be holding back more data
	case r.GetLiveTo() >= h.known.Load(), r.GetLiveFrom() < before: // a repeated interval: previous values are being fetched
		l.lag.Store(0)
	case !busy || was > 0:
		h.mu.Lock()
		lag := h.lagAt(time.Now(), r.GetLiveTo())
		h.mu.Unlock()
		if busy {
			lag = min(lag, was)
		}
		l.lag.Store(int64(lag))
		if limit := l.hubs.timing().Of(StaleAfter); lag >= limit && was < limit {
			h.config.Log.Info("watch-hub is lagging", "hub", l.hub.Name, "revision", r.GetLiveTo(), "known", h.known.Load())
		}
	}
}

// pieceBytes is the size of the pieces in which a delivery is encoded and charged, unless one revision is larger. A
// stream can then take part of a delivery, and a slow client keeps no more in memory than it has yet to read.
const pieceBytes = 60 << 10

// A revision of more than borrowedLeast is sent from the hub's message instead of from a copy. A reference to a value
// costs each stream about referenceBytes, so values are still copied if that takes less memory.
const borrowedLeast, referenceBytes = 4 << 20, 256

// deliver passes a delivery to its streams piece by piece, for as long as any of them takes it. arrival may be nil.
func (l *link) deliver(d *watchv1.Delivery, arrival *arrival) {
	regs := make([]placement, 0, len(d.GetRegistrations()))
	for from, rest := d.GetFrom(), d.GetRevisions(); ; {
		if regs = l.appendCurrent(regs[:0], d.GetRegistrations()); len(regs) == 0 {
			return
		}
		n, bytes := firstPiece(rest)
		copiedMax := math.MaxInt
		if bytes > borrowedLeast && 2*bytes > d.SizeVT() { // borrowing keeps the whole delivery in memory
			copiedMax = referenceBytes * len(regs)
		}
		if n == len(rest) {
			deliverPiece(regs, from, d.GetTo(), rest, bytes, copiedMax, arrival)
			return
		}
		to := rest[n-1].GetRevision()
		deliverPiece(regs, from, to, rest[:n], bytes, copiedMax, arrival)
		from, rest = max(from, to), rest[n:]
	}
}

// appendCurrent appends those of the registrations that have not been cancelled.
func (l *link) appendCurrent(regs []placement, ids []uint64) []placement {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		if reg, ok := l.regs[id]; ok {
			regs = append(regs, placement{id, reg, l})
		}
	}
	return regs
}

// firstPiece returns the number of revisions that fit into a piece, which is at least one if there are any, and
// their approximate size.
func firstPiece(revisions []*feedv1.Revision) (n, bytes int) {
	const eventBytes = 16 // tags and lengths
	for i, revision := range revisions {
		size := 0
		for _, event := range revision.GetEvents() {
			size += eventBytes + len(event.GetKv()) + len(event.GetPreviousKv())
		}
		if i > 0 && bytes+size > pieceBytes {
			return i, bytes
		}
		if bytes += size; bytes > pieceBytes {
			return 1, bytes
		}
	}
	return len(revisions), bytes
}

func deliverPiece(
	regs []placement, from, to int64, revisions []*feedv1.Revision, bytes, copiedMax int, arrival *arrival,
) {
	// All registrations of a delivery have the same options, so they share one encoding.
	events := encodePiece(revisions, regs[0].watch.PreviousKV, copiedMax, bytes >= reusedLeast*len(regs))
	events.Charge.(*charge).arrival = arrival
	events.Hold()
	defer events.Release()
	if len(regs) > 1 {
		events.ForMany()
	}
	now := time.Now()
	for _, reg := range regs {
		reg.owner.with(false, func(c *watch.Core) {
			c.At(now)
			c.Deliver(reg.watch, reg.id, from, to, events)
		})
	}
}

func (l *link) ended(e *watchv1.Ended) {
	l.mu.Lock()
	reg, ok := l.regs[e.GetId()]
	delete(l.regs, e.GetId())
	l.mu.Unlock()
	if !ok {
		return
	}
	if e.GetCompactRevision() == 0 {
		l.hubs.moved(Ended, 1)
	}
	reg.owner.with(true, func(c *watch.Core) {
		if compacted := e.GetCompactRevision(); compacted > 0 {
			c.Compacted(reg.watch, e.GetId(), compacted)
		} else {
			c.Broken(reg.watch, e.GetId())
		}
	})
}

// live advances l.feed over the revisions (from, to]. If from is beyond l.feed, every caught-up watch on this
// hub has missed revisions and registers again.
func (l *link) live(from, to int64) {
	switch {
	case l.feed == nil:
		l.feed = &watch.Position{}
	case from <= l.feed.Revision():
	default:
		for _, reg := range l.registrations() {
			reg.owner.with(true, func(c *watch.Core) { c.Missed(reg.watch, reg.id) })
		}
		l.feed = &watch.Position{}
	}
	l.feed.Raise(to)
}
