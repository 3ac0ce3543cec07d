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
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

const (
	// backlogMax is where reading stops until the client has taken responses.
	backlogMax = 4096
	// fenceRetry is the wait after a fence that failed, jittered by as much again.
	fenceRetry = 50 * time.Millisecond
	// progressPoll is how often a remembered progress request is looked at again.
	progressPoll = 50 * time.Millisecond
	// NotifyIntervalDefault is etcd's, for watches that want notices while idle.
	NotifyIntervalDefault = 10 * time.Minute
	// NotifyIntervalShortest is etcd's least setting.
	NotifyIntervalShortest = 100 * time.Millisecond
)

// Observer is told what goes on, for metrics and traces. Its methods are called often and must be cheap.
type Observer interface {
	StreamOpened()
	StreamClosed()
	// Watches is told of changes in the number of watches, and of watches off their hub because of slow clients.
	Watches(change, suspendedChange int)
	// Sent is told of each response with events before it goes out; the result is called after that. Spans are the
	// encoded span contexts of sampled writes, mostly none.
	Sent(ctx context.Context, bytes, events int, spans [][]byte) func()
}

// Config is what a Server needs.
type Config struct {
	Hubs           *Hubs
	Fencer         *Fencer
	Limits         watch.Limits
	NotifyInterval time.Duration
	Observer       Observer
	Log            *slog.Logger
}

// Server serves etcdserverpb.Watch.
type Server struct {
	config Config
	crew   *crew
}

// NewServer makes a Server. As in etcd, a notify interval of none is the default one, and one below the least is raised to that.
func NewServer(config Config) *Server {
	switch interval := &config.NotifyInterval; {
	case *interval <= 0:
		*interval = NotifyIntervalDefault
	case *interval < NotifyIntervalShortest:
		config.Log.Warn("the interval of progress notices was raised to the least", "asked", *interval, "interval", NotifyIntervalShortest)
		*interval = NotifyIntervalShortest
	}
	return &Server{config: config, crew: newCrew()}
}

// clientStream is one client stream. Its handler only waits, and another goroutine only receives; its worker does everything else, and with
// that all that takes a deep stack.
type clientStream struct {
	server *Server
	grpc   grpc.ServerStream
	told   func(revision int64) int64
	worker worker
	inbox  chan *wire.Frame // capacity 1: what the client asked for
	err    error            // why the worker ended the stream, once it has

	mu                 sync.Mutex
	core               *watch.Core
	watches, suspended int
	over               error // how the stream ends; nil while it goes on
	fencing            bool  // a goroutine takes fences
	progressing        bool  // one answers progress requests
	closed             bool

	ticker, poll *time.Timer // nil until needed; the worker's
	interval     time.Duration
	ticked       atomic.Bool // a progress interval has passed
}

// Serve serves one stream until the client ends it, its context ends, or lost is closed, which ends it with etcd's
// "no leader". lost may be nil. told gets the header revision of each response before it goes out, and gives the highest that the client's
// connection has seen; it must be cheap.
func (s *Server) Serve(stream grpc.ServerStream, lost <-chan struct{}, told func(revision int64) int64) error {
	cs := &clientStream{
		server: s, grpc: stream, told: told, core: watch.NewCore(s.config.Limits, s.config.Hubs.newID), inbox: make(chan *wire.Frame, 1),
	}
	cs.worker.init(s.crew, cs.work)
	s.config.Observer.StreamOpened()
	defer s.config.Observer.StreamClosed()
	defer cs.close()
	// RecvMsg returns at the latest when the handler has returned, so nobody waits for this goroutine.
	go cs.receive(stream.Context())
	if lost == nil { // what a goroutine waits on takes memory too
		<-cs.worker.left
		return cs.err
	}
	select {
	case <-cs.worker.left:
		return cs.err
	case <-lost:
		return rpctypes.ErrGRPCNoLeader
	}
}

// receive takes in the client's requests as they came, until the stream's context ends: a client that has closed its side goes on
// receiving, as from etcd.
func (cs *clientStream) receive(ctx context.Context) {
	var err error
	for err == nil {
		frame := &wire.Frame{}
		if err = cs.grpc.RecvMsg(frame); err != nil {
			break
		}
		select {
		case cs.inbox <- frame:
			cs.worker.wake()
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

// finish ends the stream with an error. What waits is not sent any more: on a busy stream there is always something.
func (cs *clientStream) finish(err error) {
	cs.mu.Lock()
	cs.over = err
	cs.mu.Unlock()
	cs.worker.wake()
}

// request takes in what the client asked for, if it asked and has taken enough of the responses. The caller holds cs.mu.
func (cs *clientStream) request() (asked bool, err error) {
	if cs.closed || cs.core.Backlog() >= backlogMax {
		return false, nil
	}
	select {
	case frame := <-cs.inbox:
		request := &pb.WatchRequest{}
		if err := proto.Unmarshal(frame.Data, request); err != nil {
			return false, status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err) // gRPC's own words
		}
		cs.admit(request)
		return true, nil
	default:
		return false, nil
	}
}

// admit takes in a request; the caller holds cs.mu.
func (cs *clientStream) admit(request *pb.WatchRequest) {
	cs.core.Request(request)
	cs.settle(false)
	if cs.core.Fences() > 0 && !cs.fencing {
		cs.fencing = true
		go cs.fence(cs.grpc.Context())
	}
	if cs.ticker == nil && request.GetCreateRequest().GetProgressNotify() {
		interval := cs.server.config.NotifyInterval
		cs.interval = interval + rand.N(interval/10+1)
		cs.ticker = time.AfterFunc(cs.interval, func() {
			cs.ticked.Store(true)
			cs.worker.wake()
		})
	}
}

// fence takes fences as long as creations wait for one. When the time of a request is over without one, as when no member answers, it ends the
// stream: see the package comment. It may outlive the handler, but not by much: the context ends then.
func (cs *clientStream) fence(ctx context.Context) {
	for {
		cs.mu.Lock()
		n := cs.core.Fences()
		if n == 0 || ctx.Err() != nil {
			cs.fencing = false
			cs.mu.Unlock()
			return
		}
		cs.mu.Unlock()
		seen := cs.told(0)
		fence, err := cs.server.config.Fencer.Fence(ctx)
		if status.Code(err) == codes.Unavailable {
			cs.finish(err)
			return
		}
		if err != nil {
			cs.server.config.Log.Debug("watch waits for a fence", "error", err)
			select {
			case <-time.After(fenceRetry + rand.N(fenceRetry)):
			case <-ctx.Done():
			}
			continue
		}
		// Without a quorum the fence is one member's revision, which may be behind what this connection has seen.
		fence.Header.Revision = max(fence.Header.Revision, seen)
		cs.server.config.Hubs.know(fence.Header.Revision)
		cs.with(false, func(c *watch.Core) { c.Fenced(n, fence) }) //nolint:contextcheck // streams to hubs are shared
	}
}

// with runs f on the Core; its effects go to the hubs before the lock is given back, so that they keep their order. later:
// registrations that follow from it wait for the next sweep, so that a hub that keeps refusing is not asked in a tight loop.
func (cs *clientStream) with(later bool, f func(*watch.Core)) {
	cs.mu.Lock()
	if !cs.closed {
		f(cs.core)
		cs.settle(later)
	}
	cs.mu.Unlock()
	cs.worker.wake()
}

// settle carries out effects; the caller holds cs.mu.
func (cs *clientStream) settle(later bool) {
	cs.server.config.Hubs.apply(cs, cs.core.Take(), later)
	cs.count()
	if cs.core.Asked() > 0 && !cs.progressing {
		cs.progressing = true
		go cs.progress(cs.grpc.Context())
	}
}

// count tells how many watches there are, if that has changed; the caller holds cs.mu.
func (cs *clientStream) count() {
	watches, suspended := cs.core.Watches(), cs.core.Suspended()
	if watches != cs.watches || suspended != cs.suspended {
		cs.server.config.Observer.Watches(watches-cs.watches, suspended-cs.suspended)
		cs.watches, cs.suspended = watches, suspended
	}
}

// step is what one turn of the worker finds.
type step struct {
	asked    bool // a request was taken in
	found    bool
	response watch.Response
	last     bool // behind it there is nothing to do
	wanted   bool // a progress request is remembered
}

// next takes in a request and gives the next response. The error says how the stream ends.
func (cs *clientStream) next() (s step, err error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.over != nil {
		return s, cs.over
	}
	if s.asked, err = cs.request(); err != nil {
		return s, err
	}
	s.response, s.found = cs.core.Next()
	if s.found {
		cs.settle(false)
		s.last = cs.core.Idle() && len(cs.inbox) == 0
		return s, nil
	}
	s.wanted = cs.core.Wanted()
	return s, nil
}

// work takes in a request and writes a response. more says that there may be more to do, ok that the stream goes on.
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
		clear(s.response.Parts) // an idle client must not keep them
	case s.asked || s.found:
		return true, true
	case s.wanted:
		cs.lookAgain()
	}
	return false, true
}

// end ends the stream with the status for err: etcd says "watch canceled" where the client went away.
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

// lookAgain wakes the worker after progressPoll.
func (cs *clientStream) lookAgain() {
	if cs.poll == nil {
		cs.poll = time.AfterFunc(progressPoll, cs.worker.wake)
		return
	}
	cs.poll.Reset(progressPoll)
}

// copiedMax is the most bytes of events that are copied behind their header: up to there one buffer costs less than two.
const copiedMax = 1 << 10

func (cs *clientStream) write(response *watch.Response) error {
	cs.stamp(&response.Head)
	frame, bytes := frameOf(response)
	if len(response.Parts) == 0 {
		return cs.grpc.SendMsg(frame)
	}
	done := cs.server.config.Observer.Sent(cs.grpc.Context(), bytes, response.Events, response.Spans)
	err := cs.grpc.SendMsg(frame)
	if done != nil {
		done()
	}
	return err
}

// stamp brings a header up to date as it goes out: a watch outlives elections, and the answer to a cancellation is no older than other answers on
// its connection.
func (cs *clientStream) stamp(head *wire.WatchHead) {
	head.Header.Term = max(head.Header.Term, cs.server.config.Hubs.config.Topology.Table().Term)
	seen := cs.told(head.Header.Revision) // the client may read a key as soon as it has this
	if head.Canceled && head.CompactRevision == 0 {
		head.Header.Revision = seen
	}
}

// frameOf puts a response together, and says how long it is.
func frameOf(response *watch.Response) (frame *wire.Frame, bytes int) {
	for _, part := range response.Parts {
		bytes += len(part)
	}
	if response.All != nil && bytes <= copiedMax {
		data := response.All.Response(&response.Head)
		return &wire.Frame{Data: data}, len(data)
	}
	if bytes > copiedMax {
		frame = &wire.Frame{Data: response.Head.Append(make([]byte, 0, wire.HeadBytesMax)), Shared: response.Parts}
		return frame, bytes + len(frame.Data)
	}
	data := response.Head.Append(make([]byte, 0, wire.HeadBytesMax+bytes))
	for _, part := range response.Parts {
		data = append(data, part...)
	}
	return &wire.Frame{Data: data}, len(data)
}

// close takes all watches off their hubs, which may take a while: hubs that have something for the stream do not wait for it.
func (cs *clientStream) close() {
	cs.worker.stop()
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
	cs.server.config.Hubs.drop(watches)
}
