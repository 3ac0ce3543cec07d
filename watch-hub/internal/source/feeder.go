package source

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// silenceMax is three publisher heartbeat intervals plus a margin, or the time to repeat a lost packet.
	silenceMax = timing.T * 35 / 100
	// behindMax is how long a node that is followed directly may lack a revision that another has.
	behindMax = timing.T
	// checkInterval is the interval between health checks of the bus.
	checkInterval = 100 * time.Millisecond
	// probeEvery is the interval between requests for the nodes' head revisions.
	probeEvery = time.Second
	// steadyFor is how long the bus must work without interruption before a direct stream is
	// closed.
	steadyFor = time.Second
)

// FeederConfig configures a Feeder.
type FeederConfig struct {
	Name      string
	ClusterID uint64
	// Bus may be nil.
	Bus      bus.Bus
	Nodes    *Nodes
	Topology *cluster.Client
	// Own is the address of the node in this process, or empty. The Feeder then follows no other node, because
	// Raft brings the same changes. While that node lags, proxies move their watches to other hubs.
	Own string
	// Receive is called with each message from any source. The header is nil unless the message
	// came from the bus. It may block.
	Receive func(m *feedv1.Message, header bus.Header)
	// Know is called with a revision that a node has applied. It may block.
	Know func(head int64)
	// Gap is called when messages from a source may have been lost.
	Gap func(cause string)
	Log *slog.Logger
}

// Feeder follows the change feed. Create one with NewFeeder.
type Feeder struct {
	config FeederConfig
	nudge  chan struct{}
	// stops limits, for each node, the info logs about a feed that cannot be followed.
	stops logging.Limiter

	mu sync.Mutex
	// busHeard is the time of the last bus message, and busSteady the start of the current
	// uninterrupted run of messages. Both are zero initially and after a disconnect.
	busHeard, busSteady time.Time
	// busHead and directHead are the highest head revisions seen on the bus and on any direct stream.
	busHead, directHead int64
	// probed is the highest head revision that the periodic probe got from a node.
	probed int64
	// reached is the result of Reached.
	reached time.Time
	// busLags is true if the bus was behind the probed head at the last check.
	busLags bool
}

// NewFeeder returns a Feeder.
func NewFeeder(config FeederConfig) *Feeder {
	return &Feeder{config: config, nudge: make(chan struct{}, 1), stops: logging.Limiter{Interval: time.Minute}, reached: time.Now()}
}

// Run follows the feed until ctx is done. It returns an error if it cannot subscribe to the bus.
func (f *Feeder) Run(ctx context.Context) error {
	if f.config.Bus != nil {
		subscription, err := f.config.Bus.Subscribe(bus.ChangesSubject(f.config.ClusterID), f.fromBus, f.busGap)
		if err != nil {
			return fmt.Errorf("source: %w", err)
		}
		defer func() { _ = subscription.Unsubscribe() }() // an error is harmless at shutdown
	}
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { f.probe(ctx) })
	ticker := clock.Boottime{}.NewTicker(checkInterval)
	defer ticker.Stop()
	started := time.Now()
	for ctx.Err() == nil {
		// Give a connected bus silenceMax to deliver its first message.
		if !f.busIsCurrent() && (f.config.Bus == nil || time.Since(started) > f.silenceMax() || !f.config.Bus.Connected()) {
			f.direct(ctx)
		}
		select {
		case <-ticker.C():
		case <-f.nudge:
		case <-ctx.Done():
		}
	}
	return nil
}

func (f *Feeder) silenceMax() time.Duration { return f.config.Topology.Timing().Of(silenceMax) }

// busIsCurrent reports whether the bus delivered a message recently and is not behind the nodes, so that no
// direct stream is needed.
func (f *Feeder) busIsCurrent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.busHeard.IsZero() && time.Since(f.busHeard) <= f.silenceMax() && !f.busLags
}

// decode is bus.Decode without a copy of each value. As with a message from a stream, the values share the payload.
func decode(message bus.Message) (*feedv1.Message, error) {
	if message.Value != nil {
		return bus.Decode[feedv1.Message](message)
	}
	m := &feedv1.Message{}
	return m, m.UnmarshalVTUnsafe(message.Payload)
}

func (f *Feeder) fromBus(message bus.Message) {
	m, err := decode(message)
	if err != nil {
		f.config.Log.Warn("cannot decode a bus message", "subject", message.Subject, "error", err)
		f.config.Gap("malformed")
		return
	}
	state, _ := f.config.Topology.State()
	if !state.Published(m) {
		return
	}
	if own := f.config.Own; own != "" && state.Member(m.GetPublisher()).Address == own {
		f.config.Nodes.has(own, m.GetHeadRevision()) // before a gap that m reveals is fetched
	}
	f.mu.Lock()
	now := time.Now()
	if f.busSteady.IsZero() || now.Sub(f.busHeard) > f.silenceMax() {
		f.busSteady = now
	}
	f.busHeard = now
	f.busHead = max(f.busHead, m.GetHeadRevision())
	f.mu.Unlock()
	f.config.Receive(m, message.Header)
}

// busGap reports a gap on the bus. After a disconnect it wakes Run to fail over immediately.
func (f *Feeder) busGap(cause bus.Cause) {
	f.config.Gap(string(cause))
	if cause != bus.Disconnect {
		return
	}
	f.mu.Lock()
	f.busHeard, f.busSteady = time.Time{}, time.Time{}
	f.mu.Unlock()
	await.Notify(f.nudge)
}

// Reasons to end a direct stream: the bus has recovered, or the node is lagging.
var (
	errSteady = errors.New("source: the bus has recovered")
	errLag    = errors.New("source: the node is behind the leader")
)

// direct follows nodes directly, one at a time, until the bus recovers or ctx is done.
func (f *Feeder) direct(ctx context.Context) {
	var lagged string
	for retries := 0; ctx.Err() == nil; retries++ {
		for _, node := range f.candidates(lagged) {
			spoke, err := f.follow(ctx, node)
			switch {
			case ctx.Err() != nil, errors.Is(err, errSteady), f.busIsCurrent():
				return
			case errors.Is(err, errLag):
				lagged = node
			}
			level := slog.LevelDebug
			if f.stops.Allow(node) || spoke > steadyFor {
				level = slog.LevelInfo
			}
			f.config.Log.Log(ctx, level, "stopped following a node's change feed", "endpoint", node, "error", err)
			if spoke > steadyFor {
				retries = 0
				break // the stream worked for a while, so start again with the leader
			}
		}
		_ = clock.Pause(ctx, roundBackoff.Delay(retries)) // the loop condition checks ctx
	}
}

// candidates returns the nodes in the order to try them: the leader first if it is reachable, then those that
// are current, and lagged at the end unless it is the leader.
func (f *Feeder) candidates(lagged string) []string {
	state, _ := f.config.Topology.State()
	f.mu.Lock()
	probed := f.probed
	f.mu.Unlock()
	order, leader := f.config.Nodes.order(probed), state.Member(state.Leader).Address
	if at := slices.Index(order, leader); at > 0 && state.LeaderErr() == nil {
		order = slices.Insert(slices.Delete(order, at, at+1), 0, leader)
	}
	if at := slices.Index(order, lagged); at >= 0 && lagged != leader {
		order = append(slices.Delete(order, at, at+1), lagged)
	}
	return slices.DeleteFunc(order, func(node string) bool { return !f.follows(node) })
}

// follows reports whether the hub keeps up with that node's changes.
func (f *Feeder) follows(node string) bool {
	state, _ := f.config.Topology.State()
	return node == f.config.Own || !slices.ContainsFunc(state.Endpoints, func(e cluster.Endpoint) bool { return e.Address == f.config.Own })
}

// follow forwards one node's feed. It returns the time between the first and last message, and the
// error that ended the stream.
func (f *Feeder) follow(ctx context.Context, node string) (spoke time.Duration, err error) {
	var first, behindSince time.Time
	var head int64
	err = f.config.Nodes.Feed(ctx, node, &consensusv1.FeedRequest{Name: f.config.Name}, f.config.ClusterID, func(m *feedv1.Message) error {
		f.config.Receive(m, nil)
		f.mu.Lock()
		defer f.mu.Unlock()
		now := time.Now()
		if first.IsZero() {
			first = now
		}
		spoke = now.Sub(first)
		head = max(head, m.GetHeadRevision())
		f.directHead = max(f.directHead, head)
		switch {
		case head >= f.probed:
			behindSince = time.Time{}
		case behindSince.IsZero():
			behindSince = now
		case now.Sub(behindSince) > f.config.Topology.Timing().Of(behindMax):
			return errLag
		}
		if !f.busLags && !f.busSteady.IsZero() && now.Sub(f.busHeard) <= f.silenceMax() && now.Sub(f.busSteady) > steadyFor {
			return errSteady
		}
		return nil
	})
	return spoke, err
}
