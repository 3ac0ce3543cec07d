package admin

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/fair"
	"github.com/holdfastdb/holdfast/services/simtime"
)

func TestMemoryReturnsWhenAResponseIsWrittenOrDropped(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const bytes = 1 << 20
		m := NewMemory(fair.NewBudget(budgetShare * bytes))
		ctx := context.WithValue(t.Context(), connectionKey{}, &connection{open: t.Context()})
		respond := func() mem.BufferSlice {
			release, err := m.reserve(ctx, bytes)
			require.NoError(t, err)
			return releasedWhenWritten(make([]byte, bytes), release)
		}
		respond().Free()
		require.Zero(t, m.Queue.Used())

		response := respond()
		waiting := make(chan error, 1)
		go func() {
			_, err := m.reserve(ctx, bytes)
			waiting <- err
		}()
		answered := func() bool {
			runtime.GC()
			return len(waiting) > 0
		}
		require.Never(t, answered, 2500*time.Millisecond, time.Second)
		runtime.KeepAlive(response)
		require.Eventually(t, answered, time.Minute, time.Second)
		require.NoError(t, <-waiting)
	})
}
