package server

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// beats is a node that confirms every heartbeat and signals each on heard.
type beats struct {
	grpc.ClientConnInterface
	heard chan struct{}
}

func (b beats) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	b.heard <- struct{}{}
	return nil
}

func (beats) Close() error { return nil }

// serviceOf returns a Service with a loaded table, whose only node is the given one.
func serviceOf(node cluster.Conn) *Service {
	s := New(Config{
		Instance: &feedv1.Instance{Name: "a", Incarnation: 1}, Address: func() string { return "" }, Clock: clock.Boottime{}, Drift: assignment.DriftDefault,
		Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(nil),
		Nodes: nodeclient.New(cluster.Config{
			Endpoints: []string{"http://a:1"}, Dial: func(string) (cluster.Conn, error) { return node, nil },
			Log: slog.New(slog.DiscardHandler),
		}),
	})
	close(s.loaded)
	return s
}

// The consensus tier goes on hearing of an instance whose leases keep it busy: one that is silent for too long loses them.
func TestHeartbeatsDoNotWaitForTheLeases(t *testing.T) {
	heard := make(chan struct{})
	s := serviceOf(beats{heard: heard})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	s.mu.Lock() // as while a table of a million leases is loaded
	go func() { done <- s.runHeartbeats(ctx) }()
	for range 4 {
		<-heard
		await.Notify(s.beatNow)
	}
	cancel()
	s.mu.Unlock()
	for {
		select {
		case <-heard:
			continue
		case err := <-done:
			require.NoError(t, err)
			return
		}
	}
}

// requests is a node that passes on each heartbeat, and answers it with the next error.
type requests struct {
	grpc.ClientConnInterface
	heard   chan *consensusv1.LeaseHeartbeatRequest
	answers chan error
}

func (r requests) Invoke(ctx context.Context, _ string, request, _ any, _ ...grpc.CallOption) error {
	select {
	case r.heard <- request.(*consensusv1.LeaseHeartbeatRequest):
		return <-r.answers
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (requests) Close() error { return nil }

// The leader holds a periodic heartbeat, so one that a keepalive or a takeover may be waiting for must not be marked.
func TestOnlyRoutineHeartbeatsArePeriodic(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := requests{heard: make(chan *consensusv1.LeaseHeartbeatRequest), answers: make(chan error)}
		s := serviceOf(node)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.runHeartbeats(ctx) }()
		periodic := func(answer error) bool {
			request := <-node.heard
			node.answers <- answer
			synctest.Wait()
			return request.GetPeriodic()
		}
		require.False(t, periodic(nil), "the first")
		require.True(t, periodic(status.Error(codes.Unavailable, "no leader")), "on time after a confirmation")
		require.False(t, periodic(nil), "after a failure")
		require.True(t, periodic(nil))
		await.Notify(s.beatNow)
		require.False(t, periodic(nil), "on demand")

		require.True(t, (<-node.heard).GetPeriodic())
		await.Notify(s.beatNow)
		synctest.Wait()
		select {
		case request := <-node.heard:
			require.False(t, request.GetPeriodic())
		default:
			require.Fail(t, "an urgent heartbeat waits behind one that the leader holds")
		}
		close(node.answers)
		cancel()
		require.NoError(t, <-done)
	})
}
