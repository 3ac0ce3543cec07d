package server

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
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

// The consensus tier goes on hearing of an instance whose leases keep it busy: one that is silent for too long loses them.
func TestHeartbeatsDoNotWaitForTheLeases(t *testing.T) {
	heard := make(chan struct{})
	s := New(Config{
		Instance: &feedv1.Instance{Name: "a", Incarnation: 1}, Address: func() string { return "" }, Clock: clock.Boottime{}, Drift: assignment.DriftDefault,
		Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(nil),
		Nodes: nodeclient.New(cluster.Config{
			Endpoints: []string{"http://a:1"}, Dial: func(string) (cluster.Conn, error) { return beats{heard: heard}, nil },
			Log: slog.New(slog.DiscardHandler),
		}),
	})
	close(s.loaded)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	s.mu.Lock() // as who reads a table of a million leases
	go func() { done <- s.runHeartbeats(ctx) }()
	for range 4 {
		<-heard
		signal(s.beatNow)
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
