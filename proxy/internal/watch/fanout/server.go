package fanout

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// backlogMax is the number of pending requests and unsent replies at which a stream is no longer read
	// until the client takes responses.
	backlogMax = 4096
	// barrierRetry is the backoff after a failed barrier. Jitter adds up to the same amount again.
	barrierRetry = 50 * time.Millisecond
	// progressPoll is the interval at which a deferred progress request and withheld events are checked again.
	progressPoll = 50 * time.Millisecond
	// NotifyIntervalDefault is etcd's default interval between progress notifications to idle
	// watches.
	NotifyIntervalDefault = 10 * time.Minute
	// NotifyIntervalShortest is etcd's minimum for that interval.
	NotifyIntervalShortest = 100 * time.Millisecond
)

// Config configures a Server.
type Config struct {
	Hubs           *Hubs
	Limits         watch.Limits
	Memory         *Memory
	NotifyInterval time.Duration
	Tracer         trace.Tracer // nil disables spans
	// Known returns a barrier without blocking: from the node in this process if possible, and otherwise from the
	// proxy's own knowledge. If usable is false, it is only a lower bound.
	Known func() (barrier watch.Barrier, usable bool)
	// Nearest takes barriers at the nearest member if it can, and Quorum those that need a quorum. Both cover what
	// the proxy has acknowledged.
	Nearest, Quorum *Barriers
	// Denied, if not nil, is called with the stream's context for each watch that lacks permission. It must
	// not block.
	Denied func(context.Context, watch.Denial)
	// Opened, if not nil, is called for each new stream, and its result when that stream ends.
	Opened func(Stream) (ended func())
	Log    *slog.Logger
}

// Server serves etcdserverpb.Watch.
type Server struct {
	config     Config
	workerPool *workerPool
	streams    streamSet
	delivered  deliveredWrites
	awaiting   atomic.Int64 // streams that wait for a turn
	reclaiming atomic.Bool  // reclaim is scheduled or running
	late       LateTracer   // may be nil
	lateAfter  time.Duration
}

// NewServer returns a Server. As in etcd, a notify interval that is not positive selects the
// default, and one below the minimum is raised to it.
func NewServer(config Config) *Server {
	switch interval := &config.NotifyInterval; {
	case *interval <= 0:
		*interval = NotifyIntervalDefault
	case *interval < NotifyIntervalShortest:
		config.Log.Warn("--watch-progress-notify-interval is too short; using the minimum", "asked", *interval, "interval", NotifyIntervalShortest)
		*interval = NotifyIntervalShortest
	}
	return &Server{config: config, workerPool: newWorkerPool()}
}

// clientStream is one client stream. Its handler only waits and a second goroutine only receives.
// Its task, which the worker pool runs, does everything else, including all work that needs a deep stack.
type clientStream struct {
	server        *Server
	grpc          grpc.ServerStream
	raiseRevision func(revision int64) int64
	guard         Guard
	task          task
	inbox         chan *wire.Frame // client requests; capacity 1
	err           error            // set when the task ends the stream
	outgoing      outgoing
	delays        *delays

	mu                 sync.Mutex
	core               *watch.Core
	turns              turns
	watches, suspended int
	over               error // the error that ends the stream; nil while it is open
	creating, checking bool  // a barrier is in progress for the Core's requests, or for its checks
	progressing        bool  // the progress goroutine is running
	fetchingRights     bool  // the refreshRights goroutine is running
	revoked            bool  // the stream ends once its cancellations are sent
	closed             bool
	withheldSince      *time.Time // when events began to wait for confirmed rights

	ticker, poll *time.Timer // nil until needed; owned by the task
	interval     time.Duration
	ticked       atomic.Bool // a progress interval has passed
}

// Serve serves one stream until the client ends it, its context is done, or lost is closed, which
// ends it with etcd's "no leader" error. lost may be nil. raiseRevision receives the header revision of each
// response before it is sent, and returns the highest revision that the client's connection has seen. It must
// be cheap. guard returns the stream's Guard, given the function to call when the rights may have changed.
func (s *Server) Serve(stream grpc.ServerStream, lost <-chan struct{}, raiseRevision func(revision int64) int64, guard func(changed func()) Guard) error {
	select {
	case <-lost: // before a watch can be created
		return rpctypes.ErrGRPCNoLeader
	default:
	}
	cs := &clientStream{server: s, grpc: stream, raiseRevision: raiseRevision, inbox: make(chan *wire.Frame, 1)}
	cs.core = watch.NewCore(s.config.Limits, &cs.turns, s.config.Hubs.newID)
	if s.late != nil {
		cs.delays = &delays{}
	}
	cs.outgoing.memory = s.config.Memory
	cs.outgoing.conn = s.config.Memory.ConnOf(stream.Context())
	cs.turns.stream = cs
	cs.task.init(s.workerPool, cs.work)
	cs.mu.Lock() // the task may be woken at once
	cs.guard = guard(cs.task.wake)
	cs.mu.Unlock()
	defer cs.guard.Close()
	s.config.Hubs.metrics.streams.Inc()
	defer s.config.Hubs.metrics.streams.Dec()
	defer cs.close()
	s.streams.add(cs)
	defer s.streams.remove(cs)
	if s.config.Opened != nil {
		defer s.config.Opened(Stream{cs})()
	}
	// RecvMsg returns at the latest when the handler does, so there is no need to wait for this
	// goroutine.
	go cs.receive(stream.Context())
	if lost == nil { // a select would use more memory per stream
		<-cs.task.left
		return cs.err
	}
	select {
	case <-cs.task.left:
		return cs.err
	case <-lost:
		return rpctypes.ErrGRPCNoLeader
	}
}

// receive passes the client's requests, undecoded, to the task until the stream's context is
// done. As in etcd, a client that has closed its sending side keeps receiving events.
func (cs *clientStream) receive(ctx context.Context) {
	var err error
	for err == nil {
		frame := &wire.Frame{}
		if err = cs.grpc.RecvMsg(frame); err != nil {
			break
		}
		select {
		case cs.inbox <- frame:
			cs.task.wake()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if errors.Is(err, io.EOF) {
		<-ctx.Done()
		err = ctx.Err()
	}
	cs.finish(err)
}

// finish ends the stream with an error. Queued responses are discarded, because a busy stream would
// never drain.
func (cs *clientStream) finish(err error) {
	cs.mu.Lock()
	cs.over = err
	cs.mu.Unlock()
	cs.task.wake()
}

// request processes the next client request, if there is one and the backlog is below backlogMax.
// The caller holds cs.mu.
func (cs *clientStream) request() (asked bool, err error) {
	if cs.closed || cs.core.Backlog() >= backlogMax {
		return false, nil
	}
	select {
	case frame := <-cs.inbox:
		request := &pb.WatchRequest{}
		if err := proto.Unmarshal(frame.Data, request); err != nil {
			return false, status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err) // gRPC's own text
		}
		cs.admit(request)
		return true, nil
	default:
		return false, nil
	}
}

// admit passes a request to the Core. The caller holds cs.mu.
func (cs *clientStream) admit(request *pb.WatchRequest) {
	cs.core.Request(request)
	if create := request.GetCreateRequest(); create != nil {
		cs.guard.ExtendToken(cs.grpc.Context())
		cs.createAtOnce(create)
	}
	cs.settle(false)
	if cs.ticker == nil && request.GetCreateRequest().GetProgressNotify() {
		interval := cs.server.config.NotifyInterval
		cs.interval = interval + rand.N(interval/10+1)
		cs.ticker = time.AfterFunc(cs.interval, func() {
			cs.ticked.Store(true)
			cs.task.wake()
		})
	}
}

// with runs f on the Core and passes the resulting registrations and cancellations to the hubs before
// releasing the lock, so that they stay in order. If later is set, resulting registrations wait for the next
// call of reconcile, so that a hub that keeps refusing them is not retried in a tight loop.
func (cs *clientStream) with(later bool, f func(*watch.Core)) {
	cs.mu.Lock()
	if !cs.closed {
		f(cs.core)
		cs.settle(later)
	}
	cs.mu.Unlock()
	cs.task.wake()
}

// settle carries out what the Core has requested: hub registrations and cancellations, audit entries for
// denied watches, barriers and progress requests. The caller holds cs.mu.
func (cs *clientStream) settle(later bool) {
	effects := cs.core.Take()
	cs.delays.registered(effects.Register, cs.core.Watches())
	cs.server.config.Hubs.apply(cs, effects, later)
	if denied := cs.server.config.Denied; denied != nil {
		for _, denial := range effects.Denied {
			denied(cs.grpc.Context(), denial)
		}
	}
	cs.count()
	cs.requestBarriers()
	cs.startProgress()
}

// count reports changes in the number of watches to the metrics. The caller holds cs.mu.
func (cs *clientStream) count() {
	watches, suspended := cs.core.Watches(), cs.core.Suspended()
	if watches != cs.watches || suspended != cs.suspended {
		metrics := cs.server.config.Hubs.metrics
		metrics.openWatches.Add(int64(watches - cs.watches))
		metrics.watches.Add(float64(watches - cs.watches))
		metrics.suspended.Add(float64(suspended - cs.suspended))
		cs.watches, cs.suspended = watches, suspended
	}
}

// step is the work that one run of the task has found.
type step struct {
	asked    bool // a request was processed
	found    bool
	response watch.Response
	last     bool // no work remains after this response
	wanted   bool // a progress request is deferred, or events are withheld
}

// next processes one request and returns the next response. An error ends the stream.
func (cs *clientStream) next() (s step, err error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.over != nil {
		return s, cs.over
	}
	if cs.revoked && cs.core.Backlog() == 0 {
		return s, errRightsChanged
	}
	if s.asked, err = cs.request(); err != nil {
		return s, err
	}
	if s.wanted, err = cs.withhold(); s.wanted {
		cs.delays.waitFor(stage.Check)
		return s, err
	}
	if cs.turns.sending = cs.outgoing.full(&cs.task); cs.turns.sending {
		cs.delays.waitFor(stage.ClientRead)
		return s, nil
	}
	cs.delays.waitFor("")
	resumed := cs.core.Resume()
	cs.turns.sending = true // a client that leaves this response unread must not have queued for another turn
	s.response, s.found = cs.core.Next()
	cs.turns.sending = s.found
	if s.found || resumed {
		cs.settle(false)
	}
	if s.found {
		s.last = cs.core.Idle() && len(cs.inbox) == 0 && cs.core.Suspended() == 0 && !cs.revoked
		return s, nil
	}
	s.wanted = cs.core.Wanted()
	return s, nil
}

// work processes one request and writes one response. more means that there may be more to do, and
// ok that the stream is still open.
func (cs *clientStream) work() (more, ok bool) {
	if err := cs.grpc.Context().Err(); err != nil {
		return false, cs.end(err)
	}
	if cs.ticked.Swap(false) {
		cs.with(false, func(c *watch.Core) { c.Tick() })
		cs.ticker.Reset(cs.interval)
	}
	s, err := cs.next()
	if s.found {
		err = cs.write(&s.response)
	}
	switch {
	case err != nil:
		return false, cs.end(err)
	case s.last:
		clear(s.response.Parts) // do not retain the events while the client is idle
	case s.asked || s.found:
		return true, true
	case s.wanted:
		cs.scheduleRecheck()
	}
	return false, true
}

// end ends the stream with the status for err. Like etcd, it uses "watch canceled" if the client
// has gone.
func (cs *clientStream) end(err error) (ok bool) {
	switch {
	case errors.Is(err, context.Canceled):
		cs.err = rpctypes.ErrGRPCWatchCanceled
	case errors.Is(err, context.DeadlineExceeded):
		cs.err = status.FromContextError(err).Err()
	default:
		cs.err = err
	}
	return false
}

// scheduleRecheck wakes the task after progressPoll.
func (cs *clientStream) scheduleRecheck() {
	if cs.poll == nil {
		cs.poll = time.AfterFunc(progressPoll, cs.task.wake)
		return
	}
	cs.poll.Reset(progressPoll)
}

// close removes all watches from their hubs. That may take a while, so it is done without cs.mu and
// does not block deliveries.
func (cs *clientStream) close() {
	cs.task.stop()
	for _, timer := range []*time.Timer{cs.ticker, cs.poll} {
		if timer != nil {
			timer.Stop()
		}
	}
	cs.mu.Lock()
	cs.core.Close()
	watches := cs.core.Take().Drop
	cs.count()
	cs.closed = true
	cs.mu.Unlock()
	cs.outgoing.abandon()
	cs.server.config.Hubs.drop(watches)
}
