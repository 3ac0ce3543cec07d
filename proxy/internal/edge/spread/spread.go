// Package spread moves watch and keepalive streams away from a proxy that holds more than its share.
//
// To move a stream is to end it with the status Unavailable, so that its client opens it again through
// the load balancer. No other call is ever ended. DESIGN.md gives the reasons for the rules.
package spread

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/timing"
)

// The kinds of streams, which are balanced separately. Proxies exchange these names.
const (
	Watch     = "Watch"
	KeepAlive = "LeaseKeepAlive"
)

const (
	// roundInterval lets clients reopen their streams, and proxies announce the new counts.
	roundInterval = 4 * timing.T
	// ageLeast protects a stream that is opened for a single request.
	ageLeast = 2 * timing.T
	// prepareTimeout is the time after which a stream that is not ready to move stays where it is.
	prepareTimeout = 2 * timing.T
)

var errMoved = status.Error(codes.Unavailable, "holdfast: this stream is moving to another proxy; open it again")

// Stream is a client's stream. Its methods may be called after it has ended.
type Stream interface {
	Context() context.Context
	// Prepare returns nil once the client would lose nothing by opening the stream again. End must follow.
	Prepare(ctx context.Context) error
	// End ends the stream with the status err, without blocking.
	End(err error)
}

// Config configures a Spreader.
type Config struct {
	Cluster *cluster.Client
	// Run is the run ID that this proxy announces.
	Run uint64
	// ConnOf returns the connection of a stream, or nil if the stream must stay.
	ConnOf func(context.Context) *startgate.Conn
	Log    *slog.Logger
}

// Spreader holds the streams that can move. It is safe for concurrent use.
type Spreader struct {
	config Config

	mu     sync.Mutex
	opened map[string]map[Stream]time.Time // by kind
}

// New returns a Spreader without streams.
func New(config Config) *Spreader {
	return &Spreader{config: config, opened: map[string]map[Stream]time.Time{Watch: {}, KeepAlive: {}}}
}

// Add registers a stream until remove is called.
func (s *Spreader) Add(kind string, stream Stream) (remove func()) {
	if s.config.ConnOf(stream.Context()) == nil {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened[kind][stream] = time.Now()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.opened[kind], stream)
	}
}

// Counts returns the number of streams of each kind, which the proxy must announce.
func (s *Spreader) Counts() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return map[string]uint64{Watch: uint64(len(s.opened[Watch])), KeepAlive: uint64(len(s.opened[KeepAlive]))}
}

// Run compares this proxy with the others and moves its excess streams, until ctx ends.
func (s *Spreader) Run(ctx context.Context) {
	plans := map[string]*plan{Watch: {}, KeepAlive: {}}
	for clock.Pause(ctx, clock.Next(s.duration(roundInterval))) == nil {
		own := s.Counts()
		if max(own[Watch], own[KeepAlive]) <= 1 { // one stream is never too many
			plans = map[string]*plan{Watch: {}, KeepAlive: {}}
			continue
		}
		others, err := s.others(ctx)
		if err != nil {
			s.config.Log.Debug("cannot get the stream counts of the other proxies", "error", err)
			continue
		}
		var moving []Stream
		for kind, plan := range plans {
			if chosen := s.choose(kind, plan.next(int(own[kind]), others[kind]), ageLeast); len(chosen) > 0 {
				s.config.Log.Info("moving streams to other proxies", "method", kind, "moving", len(chosen),
					"here", own[kind], "elsewhere", slices.Sorted(maps.Values(others[kind])))
				moving = append(moving, chosen...)
			}
		}
		s.move(ctx, moving)
	}
}

// Drain moves all streams, until ctx ends. It is for a proxy that accepts no new ones.
func (s *Spreader) Drain(ctx context.Context) {
	for err := ctx.Err(); err == nil; err = clock.Pause(ctx, s.duration(ageLeast/2)) {
		// A new watch cannot wait, because the proxy may exit before it is old enough.
		s.move(ctx, append(s.choose(Watch, math.MaxInt, 0), s.choose(KeepAlive, math.MaxInt, ageLeast)...))
	}
}

// choose returns up to n random streams that have at least the given age.
func (s *Spreader) choose(kind string, n int, age timing.Wait) (streams []Stream) {
	if n == 0 {
		return nil
	}
	latest := time.Now().Add(-s.duration(age))
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream, opened := range s.opened[kind] {
		if !opened.After(latest) {
			streams = append(streams, stream)
		}
	}
	rand.Shuffle(len(streams), func(i, j int) { streams[i], streams[j] = streams[j], streams[i] })
	return streams[:min(n, len(streams))]
}

// move ends those of the streams that become ready within prepareTimeout.
func (s *Spreader) move(ctx context.Context, streams []Stream) {
	ctx, cancel := context.WithTimeout(ctx, s.duration(prepareTimeout))
	defer cancel()
	var moving sync.WaitGroup
	for _, stream := range streams {
		moving.Go(func() {
			if stream.Prepare(ctx) == nil {
				s.end(stream) //nolint:contextcheck // it reads the values of the stream's context
			}
		})
	}
	moving.Wait()
}

func (s *Spreader) end(stream Stream) {
	// A load balancer that adds a header chooses a proxy for each stream. Others need a new connection.
	if len(metadata.ValueFromIncomingContext(stream.Context(), "x-forwarded-for")) == 0 {
		s.config.ConnOf(stream.Context()).Drain()
	}
	stream.End(errMoved)
}

func (s *Spreader) duration(wait timing.Wait) time.Duration {
	state, _ := s.config.Cluster.State()
	return state.Timing.Of(wait)
}
