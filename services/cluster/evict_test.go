package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/connectivity"
)

// failingConn is a network connection that is never established.
type failingConn struct {
	Conn

	closed atomic.Bool
}

func (*failingConn) GetState() connectivity.State { return connectivity.TransientFailure }

func (c *failingConn) Close() error {
	c.closed.Store(true)
	return nil
}

// Keep usually depends on what OnChange has recorded, so the Client must ask it again after OnChange has returned.
func TestAConnectionIsClosedAfterASlowOnChange(t *testing.T) {
	var gone atomic.Bool
	conn, asked := &failingConn{}, make(chan struct{}, 1)
	c := New(Config{
		Log:  slog.New(slog.DiscardHandler),
		Dial: func(string) (Conn, error) { return conn, nil },
		Keep: func(string) bool {
			defer func() { asked <- struct{}{} }()
			return !gone.Load()
		},
		OnChange: func(*State) {
			select {
			case <-asked: // too early
			case <-time.After(50 * time.Millisecond):
			}
			gone.Store(true)
		},
	})
	_, err := c.pool.Get("hub:1")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { c.Run(ctx) })
	<-asked
	c.update(func(s *State) *State { return new(*s) })
	require.Eventually(t, conn.closed.Load, 5*time.Second, time.Millisecond)
}
