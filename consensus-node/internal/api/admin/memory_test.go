package admin

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/fair"
	"github.com/holdfastdb/holdfast/services/simtime"
)

func TestMemoryReturnsWhenAResponseIsWrittenOrDropped(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const bytes = 1 << 20
		m := NewMemory(fair.NewBudget(budgetShare * bytes))
		ctx := context.WithValue(t.Context(), connectionKey{}, &connection{open: t.Context()})
		release, err := m.reserve(ctx, bytes)
		require.NoError(t, err)
		response := releasedWhenWritten(make([]byte, bytes), release)
		waiting := make(chan func(), 1)
		go func() {
			release, err := m.reserve(ctx, bytes)
			assert.NoError(t, err)
			waiting <- release
		}()
		answered := func() bool {
			runtime.GC()
			return len(waiting) > 0
		}
		require.Never(t, answered, 2500*time.Millisecond, time.Second)
		runtime.KeepAlive(response)
		require.Eventually(t, answered, time.Minute, time.Second)

		releasedWhenWritten(make([]byte, bytes), <-waiting).Free()
		require.Zero(t, m.Queue.Used())
	})
}
