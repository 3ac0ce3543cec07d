package feed

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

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
	// checkInterval is the shortest interval between checks of a source.
	checkInterval = 100 * time.Millisecond
	// checksPerSilence keeps an idle process from waking more often than a long Config.Silence needs.
	checksPerSilence = 5
	// steadyFor is how long a source must work without interruption to count as recovered.
	steadyFor = time.Second
)

// Config configures a Follower. Only Bus may be nil. The functions may be called concurrently.
type Config struct {
	Cluster *cluster.Client
	Bus     bus.Bus
	// Silence is how long a source may send nothing.
	Silence timing.Wait
	// Position returns how far the publisher of a message had come, such as its revision.
	Position func(*feedv1.Message) uint64
	// Known returns the highest position that the service knows to exist.
	Known func() uint64

	// Nodes returns the addresses of the nodes to follow, best first. late is the last one that was late, or empty.
	Nodes func(late string) []string
	// Dial returns the shared connection to a node.
	Dial func(address string) (grpc.ClientConnInterface, error)
	// Request returns the request for a new stream from a node.
	Request func() *consensusv1.FeedRequest

	// Receive is called with each message of this cluster. The header is nil unless the message came from the
	// bus. It may block, and must not modify the message.
	Receive func(*feedv1.Message, bus.Header)
	// Gap is called when messages on the bus may have been lost.
	Gap func(cause string)
	Log *slog.Logger
}

// Follower follows the feed. It is safe for concurrent use.
type Follower struct {
	config       Config
	disconnected chan struct{} // capacity 1
	// stops limits, for each node, the info logs about a feed that cannot be followed.
	stops      logging.Limiter
	busSilence busSilence

	mu sync.Mutex
	// bus has worked without interruption since busSince, if it works now.
	bus      source
	busSince time.Time
	// endRound ends the current round over the nodes. It is nil before the first.
	endRound context.CancelFunc
}

// NewFollower returns a Follower, which does nothing until Run is called.
func NewFollower(config Config) *Follower {
	return &Follower{
		config: config, disconnected: make(chan struct{}, 1), stops: logging.Limiter{Interval: time.Minute},
	}
}

// Run follows the feed, which the bus carries under the subject, until ctx ends. The service must have chosen its
// cluster. Run returns an error only if it cannot subscribe.
func (f *Follower) Run(ctx context.Context, subject string) error {
	if f.config.Bus == nil {
		f.followNodes(ctx)
		return nil
	}
	subscription, err := f.config.Bus.Subscribe(subject, f.fromBus, f.busGap)
	if err != nil {
		return fmt.Errorf("feed: subscribe to %s: %w", subject, err)
	}
	defer func() { _ = subscription.Unsubscribe() }() // an error is harmless at shutdown
	ticker := clock.Boottime{}.NewTicker(max(checkInterval, time.Duration(f.config.Silence)/checksPerSilence))
	defer ticker.Stop()
	for started := time.Now(); ctx.Err() == nil; {
		awaitsFirstMessage := time.Since(started) <= f.silence() && f.config.Bus.Connected()
		if !awaitsFirstMessage {
			f.followNodes(ctx)
		}
		select {
		case <-ticker.C():
		case <-f.disconnected:
		case <-ctx.Done():
		}
	}
	return nil
}

// BusPosition returns the highest position that the bus has delivered.
func (f *Follower) BusPosition() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bus.position
}

// BusLink is bus.Link for the service's health report, and also says whether NATS delivers nothing. The caller must
// poll it about once a second.
func (f *Follower) BusLink() *consensusv1.BusLink {
	link := bus.Link(f.config.Bus)
	if link != nil {
		state, _ := f.config.Cluster.State()
		link.Silent = f.busSilence.check(time.Now(), link, state)
	}
	return link
}

func (f *Follower) silence() time.Duration { return f.config.Cluster.Timing().Of(f.config.Silence) }

// busWorks reports whether the bus is neither silent nor late, and whether that has lasted for steadyFor.
func (f *Follower) busWorks() (works, steady bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	works = f.busWorksLocked(now)
	return works, works && now.Sub(f.busSince) > steadyFor
}

func (f *Follower) busWorksLocked(now time.Time) bool {
	return now.Sub(f.bus.heard) <= f.silence() && !f.bus.late(now, f.config.Cluster.Timing())
}

func (f *Follower) fromBus(message bus.Message) {
	m, err := decode(message)
	if err != nil {
		f.config.Log.Warn("cannot decode a bus message", "subject", message.Subject, "error", err)
		f.config.Gap("malformed")
		return
	}
	state, _ := f.config.Cluster.State()
	if !state.Published(m) {
		return
	}
	position, known := f.config.Position(m), f.config.Known()
	f.mu.Lock()
	now := time.Now()
	if !f.busWorksLocked(now) {
		f.busSince = now
	}
	f.bus.observe(now, position, known, state.Timing)
	f.mu.Unlock()
	f.config.Receive(m, message.Header)
}

// decode is bus.Decode without a copy of each value. As with a message from a stream, the values share the payload.
func decode(message bus.Message) (*feedv1.Message, error) {
	if message.Value != nil {
		return bus.Decode[feedv1.Message](message)
	}
	m := &feedv1.Message{}
	return m, m.UnmarshalVTUnsafe(message.Payload)
}

// busGap reports a gap on the bus. After a disconnect it wakes Run to fail over immediately.
func (f *Follower) busGap(cause bus.Cause) {
	f.config.Gap(string(cause))
	if cause != bus.Disconnect {
		return
	}
	f.mu.Lock()
	f.bus.heard = time.Time{}
	f.mu.Unlock()
	await.Notify(f.disconnected)
}
