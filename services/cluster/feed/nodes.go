package feed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// This file follows the nodes while the bus does not work.

// openTimeout limits the wait for the first message of a stream, which may need a new connection.
const openTimeout = 2 * timing.T

// roundBackoff separates the rounds over all nodes.
var roundBackoff = clock.Backoff{First: 10 * time.Millisecond, Max: 500 * time.Millisecond, Jitter: 2}

var (
	// errDone ends a stream that is no longer needed.
	errDone = errors.New("feed: the stream is no longer needed")
	errLate = errors.New("feed: the node is behind the others")
)

// Reopen replaces the stream from a node, if there is one, with a new one from the best node.
func (f *Follower) Reopen() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.endRound != nil {
		f.endRound()
	}
}

// Peek returns the first message of a new stream from a node, which shows how far that node has come.
func (f *Follower) Peek(ctx context.Context, node string, request *consensusv1.FeedRequest) (*feedv1.Message, error) {
	var first *feedv1.Message
	err := f.stream(ctx, node, request, func(m *feedv1.Message) error {
		first = m
		return errDone
	})
	if first == nil {
		return nil, err
	}
	return first, nil
}

// followNodes follows one node at a time, until the bus works or ctx ends.
func (f *Follower) followNodes(ctx context.Context) {
	var late string
	for retries := 0; ctx.Err() == nil; retries++ {
		if works, _ := f.busWorks(); works {
			return
		}
		round, endRound := context.WithCancel(ctx)
		f.mu.Lock()
		f.endRound = endRound
		f.mu.Unlock()
		if f.tryNodes(round, &late) {
			retries = 0
		}
		_ = clock.Pause(round, roundBackoff.Delay(retries)) // the loop condition checks ctx
		endRound()
	}
}

// tryNodes follows each node in turn until it fails, and records in *late the last one that was late. It returns false
// if all have failed quickly. Otherwise it ends early, so that the next round starts with the best node again.
func (f *Follower) tryNodes(ctx context.Context, late *string) bool {
	for _, node := range f.config.Nodes(*late) {
		lasted, err := f.follow(ctx, node)
		if works, _ := f.busWorks(); works || ctx.Err() != nil {
			return true
		}
		if errors.Is(err, errLate) {
			*late = node
		}
		level := slog.LevelDebug
		if f.stops.Allow(node) || lasted > steadyFor {
			level = slog.LevelInfo
		}
		f.config.Log.Log(ctx, level, "stopped following a node's change feed", "endpoint", node, "error", err)
		if lasted > steadyFor {
			return true
		}
	}
	return false
}

// follow passes on one node's feed. It returns the time between the first and the last message, and the error that
// ended the stream.
func (f *Follower) follow(ctx context.Context, node string) (lasted time.Duration, err error) {
	var first time.Time
	var delivered source
	err = f.stream(ctx, node, f.config.Request(), func(m *feedv1.Message) error {
		position, known := f.config.Position(m), f.config.Known()
		f.config.Receive(m, nil)
		now, model := time.Now(), f.config.Cluster.Timing()
		if first.IsZero() {
			first, delivered.onTime = now, now
		}
		lasted = now.Sub(first)
		delivered.observe(now, position, known, model)
		if delivered.late(now, model) {
			return errLate
		}
		if _, steady := f.busWorks(); steady {
			return errDone
		}
		return nil
	})
	return lasted, err
}

// stream calls each with the messages of a node, until the stream fails or is silent, or each returns an error.
func (f *Follower) stream(
	ctx context.Context, node string, request *consensusv1.FeedRequest, each func(*feedv1.Message) error,
) error {
	conn, err := f.config.Dial(node)
	if err != nil {
		return err
	}
	state, _ := f.config.Cluster.State()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(state.Timing.Of(openTimeout), cancel)
	defer watchdog.Stop()
	stream, err := consensusv1.NewConsensusClient(conn).Feed(ctx, request)
	if err != nil {
		return fmt.Errorf("feed: stream from %s: %w", node, err)
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("feed: stream from %s: %w", node, err)
		}
		if id := m.GetClusterId(); id != state.ClusterID {
			return fmt.Errorf("feed: node %s belongs to another cluster (%x): check --consensus-endpoints", node, id)
		}
		watchdog.Stop()
		if err := each(m); err != nil {
			return err
		}
		watchdog.Reset(f.silence())
	}
}
