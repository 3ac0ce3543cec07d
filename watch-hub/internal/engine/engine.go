package engine

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/source"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// Config configures an Engine.
type Config struct {
	Name        string
	WindowBytes int
	Limits      hub.Limits
	Egress      egress.Limits
	// Memory, which may be nil, scales the bytes in Limits and Egress, and tracks what the hub holds.
	Memory   *memory.Budget
	Bus      bus.Bus // may be nil
	Nodes    *source.Nodes
	Own      string // see source.FeederConfig
	Topology *cluster.Client
	Metrics  *Metrics
	// Tracer may be nil, which disables tracing.
	Tracer trace.Tracer
	Log    *slog.Logger
}

const (
	// tickEvery is the interval between calls to the core's Tick.
	tickEvery = 100 * time.Millisecond
	// callsMax is the capacity of the engine goroutine's queue. Senders block when it is full.
	callsMax = 256
	// callsPerIteration limits how many queued calls run before effects are executed.
	callsPerIteration = 64
)

// Engine runs one hub. Create one with New.
type Engine struct {
	watchv1.UnimplementedHubServer

	config  Config
	calls   chan func()
	started chan struct{}
	stopped chan struct{}
	feeder  *source.Feeder // set before started is closed
	tasks   sync.WaitGroup
	times   *times
	// looking and lookingFew are semaphores for running lookups. lookingFew is reserved for lookups
	// of at most fewKeys keys.
	looking, lookingFew chan struct{}

	// The following fields, except the atomic ones, are owned by the Run goroutine.

	core    *hub.Core
	streams map[uint64]*stream
	scans   map[uint64]*scanTask
	repair  repair
	lag     lag
	leaving bool
	// lastTooLarge is the last revision that was logged as too large.
	lastTooLarge int64
	// watched is the bus subject on which the hub announces that it has watches. announcedAt is the time of
	// the last announcement, or zero if there are no watches.
	watched     string
	announcedAt time.Time

	lastID    atomic.Uint64
	hasLeader atomic.Bool
	following atomic.Bool
	unhealthy atomic.Bool
	behind    atomic.Uint64
	// windowBytes and queuedBytes are the memory of the window and of the deliveries to all proxies, at the last tick.
	windowBytes, queuedBytes atomic.Int64
	// authVersion is the highest auth version of any message that the core has been given.
	authVersion atomic.Uint64
}

// New returns an Engine.
func New(config Config) *Engine {
	config.Limits.HeldBytes, config.Egress.QueueBytes = config.Memory.Scale(config.Limits.HeldBytes), config.Memory.Scale(config.Egress.QueueBytes)
	e := &Engine{
		config: config, calls: make(chan func(), callsMax), started: make(chan struct{}), stopped: make(chan struct{}),
		streams: map[uint64]*stream{}, scans: map[uint64]*scanTask{}, looking: make(chan struct{}, lookUpsMax-1), lookingFew: make(chan struct{}, 1),
	}
	if config.Tracer != nil {
		e.times = &times{}
	}
	config.Memory.Track("hub_history", e.windowBytes.Load)
	config.Memory.Track("hub_deliveries", e.queuedBytes.Load)
	return e
}

// Following reports whether the hub has received its first message from the change feed.
func (e *Engine) Following() bool { return e.following.Load() }

// Run waits for a consensus node to report the cluster ID, and then runs the hub until ctx is done.
// It returns an error if the bus subscription fails, or if the cluster has lost revisions that the hub has seen.
func (e *Engine) Run(ctx context.Context) error {
	defer close(e.stopped)
	state, ok := await.Until(ctx, e.config.Topology.State, func(s *cluster.State) bool { return s.ClusterID != 0 })
	if !ok {
		return nil
	}
	clusterID := state.ClusterID
	e.watched = bus.WatchedSubject(clusterID)
	follower := window.DefaultLimits()
	follower.PendingBytes = e.config.Memory.Scale(follower.PendingBytes)
	e.core = hub.New(hub.Config{
		ClusterID: clusterID, WindowBytes: e.config.WindowBytes, Limits: e.config.Limits, Follower: follower,
	})
	ctx, cancel := context.WithCancel(ctx)
	defer e.tasks.Wait()
	defer cancel()
	e.feeder = source.NewFeeder(source.FeederConfig{
		Name: e.config.Name, ClusterID: clusterID, Bus: e.config.Bus, Nodes: e.config.Nodes, Own: e.config.Own, Topology: e.config.Topology,
		Receive: func(m *feedv1.Message, header bus.Header) { e.receive(ctx, m, header) },
		Know:    func(head int64) { e.post(ctx, func() { e.core.Know(head) }) },
		Gap:     func(cause string) { e.config.Metrics.gaps.WithLabelValues(cause).Inc() },
		Log:     e.config.Log,
	})
	tasks := []func(context.Context) error{e.feeder.Run, e.feeder.CheckRollbacks}
	failed := make(chan error, len(tasks))
	for _, run := range tasks {
		e.tasks.Go(func() {
			if err := run(ctx); err != nil {
				failed <- err
			}
		})
	}
	e.config.Log.Debug("following the cluster's change feed", "cluster_id", fmt.Sprintf("%016x", clusterID))
	close(e.started)
	return e.loop(ctx, failed)
}

// loop is the event loop that owns the core.
func (e *Engine) loop(ctx context.Context, failed <-chan error) error {
	ticker := clock.Boottime{}.NewTicker(tickEvery)
	defer ticker.Stop()
	idle := make(chan struct{})
	busy := make(chan struct{})
	close(busy)
	for more := false; ; {
		// While work remains, poll for input between steps instead of blocking.
		ready := idle
		if more {
			ready = busy
		}
		select {
		case call := <-e.calls:
			call()
			e.takeMore()
		case <-ticker.C():
			e.times.running(len(e.calls) < callsMax/2)
			e.core.Tick()
			e.judge(time.Now())
		case <-ready:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return nil
		}
		more = e.core.Work()
		e.carryOut(ctx)
		if more {
			runtime.Gosched() // let other goroutines run between catch-up steps
		}
	}
}

func (e *Engine) takeMore() {
	for range callsPerIteration {
		select {
		case call := <-e.calls:
			call()
		default:
			return
		}
	}
}

// post queues call to run on the engine goroutine. It returns false if ctx is done or the engine
// stops before the call is queued.
func (e *Engine) post(ctx context.Context, call func()) bool {
	select {
	case e.calls <- call:
		return true
	case <-e.stopped:
		return false
	case <-ctx.Done():
		return false
	}
}

// query runs f on the engine goroutine and returns its result. ok is false if ctx is done or the
// engine stops first.
func (e *Engine) query[T any](ctx context.Context, f func() T) (result T, ok bool) {
	results := make(chan T, 1)
	e.post(ctx, func() { results <- f() })
	select {
	case result, ok = <-results:
	case <-e.stopped:
	case <-ctx.Done():
	}
	return result, ok
}

// receive passes a feed message to the core.
func (e *Engine) receive(ctx context.Context, m *feedv1.Message, header bus.Header) {
	e.post(ctx, func() {
		started := time.Now()
		e.times.running(false) // a delivery may be sent before a tick notices a stall
		e.core.Receive(e.sawAuth(m))
		e.trace(ctx, started, header)
		e.following.Store(true)
		e.hasLeader.Store(e.core.HasLeader())
	})
}

// sawAuth records the auth version of m and returns m. The Run goroutine calls it before the core sees m, so
// that no response has the events of m with an earlier version.
func (e *Engine) sawAuth(m *feedv1.Message) *feedv1.Message {
	e.authVersion.Store(max(e.authVersion.Load(), m.GetAuthVersion()))
	return m
}

// carryOut executes the core's effects, wakes the stream senders and starts any gap repair.
func (e *Engine) carryOut(ctx context.Context) {
	for _, effect := range e.core.Take() {
		switch effect := effect.(type) {
		case hub.StartHistory:
			e.startScan(ctx, effect)
		case hub.Processed:
			if p := e.scans[effect.Scan]; p != nil {
				p.processed <- struct{}{}
			}
		case hub.StopHistory:
			if p := e.scans[effect.Scan]; p != nil {
				p.cancel()
				delete(e.scans, effect.Scan)
			}
		case hub.LookUp:
			e.lookUp(ctx, effect)
		case hub.TooLarge:
			e.logTooLarge(effect.Revision)
		}
	}
	for _, s := range e.streams {
		s.arm()
	}
	e.startRepair(ctx)
	e.announceWatched(time.Now())
}

func (e *Engine) logTooLarge(revision int64) {
	if revision == e.lastTooLarge {
		return
	}
	e.lastTooLarge = revision
	e.config.Log.Warn("watches end as compacted because a revision is too large to deliver: "+
		"change fewer keys at a time, or raise the memory limit of the hubs and proxies", "revision", revision)
}

// watchedEvery is the interval between announcements to the nodes that the hub has watches. The
// first announcement is immediate.
const watchedEvery = time.Second

func (e *Engine) announceWatched(now time.Time) {
	switch {
	case e.config.Bus == nil:
	case !e.core.Watched():
		e.announcedAt = time.Time{}
	case now.Sub(e.announcedAt) >= watchedEvery:
		// Ignore the error: a bus that cannot carry this message carries no changes either.
		_ = e.config.Bus.Publish(e.watched, nil, nil)
		e.announcedAt = now
	}
}
