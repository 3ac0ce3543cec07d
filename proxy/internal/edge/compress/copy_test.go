package compress

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/proxy/internal/overdue"
	"github.com/holdfastdb/holdfast/services/fair"
	"github.com/holdfastdb/holdfast/services/simtime"
)

func TestMemoryReturnsIfTheCopyIsDropped(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		queue := fair.NewBudget(1<<20).Queue("copies", 1<<20)
		free := func() bool {
			runtime.GC()
			return queue.Used() == 0
		}
		original := mem.BufferSlice{mem.SliceBuffer("a response")}
		copied, ok := compress(original, encoding.GetCompressor(gzip.Name), queue, func() bool { return false })
		require.True(t, ok)
		require.Never(t, free, 5*overdue.CheckInterval/2, overdue.CheckInterval)
		runtime.KeepAlive(copied)
		require.Eventually(t, free, time.Minute, overdue.CheckInterval)
	})
}
