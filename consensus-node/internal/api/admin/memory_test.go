package admin

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMemoryReturnsWhenAResponseIsWrittenOrDropped(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const bytes = 1 << 20
		m := NewMemory(memory.NewBudget(budgetShare * bytes))
		ctx := peer.NewContext(t.Context(), &peer.Peer{LocalAddr: &connection{}})
		send := func(reserved *reservation) mem.BufferSlice {
			defer reserved.release()
			return reserved.send(make([]byte, bytes))
		}
		reserved, err := m.reserve(ctx, bytes)
		require.NoError(t, err)
		response := send(reserved)
		waiting := make(chan *reservation, 1)
		go func() {
			reserved, err := m.reserve(ctx, bytes)
			assert.NoError(t, err)
			waiting <- reserved
		}()
		answered := func() bool {
			runtime.GC()
			return len(waiting) > 0
		}
		require.Never(t, answered, 2500*time.Millisecond, time.Second)
		runtime.KeepAlive(response)
		require.Eventually(t, answered, time.Minute, time.Second)

		send(<-waiting).Free()
		require.Zero(t, m.Queue.Used())
	})
}
