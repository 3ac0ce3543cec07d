// Package spread moves watch and keepalive streams away from a proxy that holds more than its share.
//
// To move a stream is to end it with the status Unavailable, so that its client opens it again through
// the load balancer. A stream moves only if its client's program cannot notice. DESIGN.md has the rules.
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
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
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
	// ttlLeast is the shortest TTL that leaves a client ample time to connect and log in again.
	ttlLeast = 5 * timing.T
	// barrierAgeMax is how long a round relies on the compact revision that it has read.
	barrierAgeMax = timing.T
)

// never is a revision that no watch has reached.
const never = math.MaxInt64

var errMoved = status.Error(codes.Unavailable, "holdfast: this stream is moving to another proxy; open it again")

// Stream is a client's stream. Its methods may be called after it has ended.
type Stream interface {
	Context() context.Context
	// Move ends the stream with the status that leave returns, unless its client's program could notice, and
	// reports whether it did. Each watch must have had an event at or after the revision recent.
	Move(recent int64, leave func() error) bool
}

// Config configures a Spreader.
type Config struct {
	Cluster *cluster.Client
	// Run is the run ID that this proxy announces.
	Run uint64
	// ConnOf returns the connection of a stream, or nil if the stream must stay.
	ConnOf func(context.Context) *startgate.Conn
	// MayReturn reports whether the credentials of a stream are still valid.
	MayReturn func(context.Context) bool
	// Barrier returns the current revision and the compact revision.
	Barrier func(context.Context) (watch.Barrier, error)
	Log     *slog.Logger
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
	revision := int64(never)
	for clock.Pause(ctx, clock.Next(s.duration(roundInterval))) == nil {
		revision = s.round(ctx, plans, revision)
	}
}

// round moves the streams that the plans ask for. It takes the revision at the previous round and returns the
// current one; both are never if they are unknown.
func (s *Spreader) round(ctx context.Context, plans map[string]*plan, recent int64) int64 {
	own := s.Counts()
	if max(own[Watch], own[KeepAlive]) <= 1 { // one stream is never too many
		for kind := range plans {
			plans[kind] = &plan{}
		}
		return never
	}
	others, err := s.others(ctx)
	if err != nil {
		s.config.Log.Debug("cannot get the stream counts of the other proxies", "error", err)
		return never
	}
	ctx, cancel := context.WithTimeout(ctx, s.duration(barrierAgeMax))
	defer cancel()
	barrier, err := s.config.Barrier(ctx)
	if err != nil {
		return never
	}
	if barrier.CompactRevision > recent { // the next compaction could overtake a watch while it moves
		recent = never
	}
	for kind, plan := range plans {
		if moved := s.move(ctx, kind, plan.next(int(own[kind]), others[kind]), recent); moved > 0 {
			s.config.Log.Info("moving streams to other proxies", "method", kind, "moving", moved,
				"here", own[kind], "elsewhere", slices.Sorted(maps.Values(others[kind])))
		}
	}
	return barrier.Header.Revision
}

// move moves up to n streams before ctx ends, and returns their number.
func (s *Spreader) move(ctx context.Context, kind string, n int, recent int64) (moved int) {
	if n == 0 {
		return 0
	}
	for _, stream := range s.candidates(kind) {
		mayReturn := s.config.MayReturn(stream.Context()) //nolint:contextcheck // it has the client's credentials
		if moved == n || ctx.Err() != nil {
			break
		}
		if mayReturn && stream.Move(recent, func() error { return s.leave(stream) }) { //nolint:contextcheck // as above
			moved++
		}
	}
	return moved
}

// candidates returns the streams that are old enough to move, in random order.
func (s *Spreader) candidates(kind string) (streams []Stream) {
	latest := time.Now().Add(-s.duration(ageLeast))
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream, opened := range s.opened[kind] {
		if !opened.After(latest) {
			streams = append(streams, stream)
		}
	}
	rand.Shuffle(len(streams), func(i, j int) { streams[i], streams[j] = streams[j], streams[i] })
	return streams
}

// leave makes the client's next stream pass the load balancer, and returns the status for the current one.
func (s *Spreader) leave(stream Stream) error {
	// A load balancer that adds a header chooses a proxy for each stream. Others need a new connection.
	if len(metadata.ValueFromIncomingContext(stream.Context(), "x-forwarded-for")) == 0 {
		s.config.ConnOf(stream.Context()).Drain()
	}
	return errMoved
}

func (s *Spreader) duration(wait timing.Wait) time.Duration {
	state, _ := s.config.Cluster.State()
	return state.Timing.Of(wait)
}
