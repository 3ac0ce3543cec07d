package memory

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

const mib = 1 << 20

func TestBudgetFollowsTheLimit(t *testing.T) {
	for limit, want := range map[int64]struct {
		size   int64
		buffer int
	}{
		0: {512 * mib, 64 * mib}, math.MaxInt64: {512 * mib, 64 * mib},
		16 * mib: {8 * mib, 4 * mib}, 256 * mib: {128 * mib, 16 * mib}, 100 << 30: {4 << 30, 64 * mib},
	} {
		b := NewBudget(limit)
		require.Equal(t, want.size, b.Size(), limit)
		require.Equal(t, want.buffer, b.Scale(64*mib), limit)
	}
}

func TestHoldersShareABudget(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b := NewBudget(128 * mib)
		reads, watches := b.Queue("reads", 40*mib), b.Queue("watches", 40*mib)
		b.Track("log", func() int64 { return 14 * mib })
		require.True(t, reads.TryAcquire(30*mib))
		require.False(t, reads.TryAcquire(11*mib), "its own capacity")
		require.True(t, watches.TryAcquire(20*mib))

		granted := make(chan error, 1)
		go func() { granted <- watches.Acquire(t.Context(), Claim{Cost: 5 * mib}) }()
		synctest.Wait()
		require.Empty(t, granted, "the budget is used up")
		require.Equal(t, map[string]int64{"reads": 30 * mib, "watches": 20 * mib, "log": 14 * mib, waitingHolder: waiterBytes}, b.Held())

		reads.Release(6 * mib)
		require.NoError(t, <-granted, "what one queue returns, another gets")
	})
}

// A proxy holds the memory of a response while the node in its process needs more to read it.
func TestAHolderNeverWaitsForAnotherAlone(t *testing.T) {
	b := NewBudget(128 * mib)
	responses, scans, writes := b.Queue("responses", 16*mib), b.Queue("scans", 16*mib), b.Queue("writes", 4*mib)
	require.True(t, responses.TryAcquire(100*mib), "a claim above the capacity is granted alone")
	require.False(t, responses.TryAcquire(1))
	require.True(t, scans.TryAcquire(10*mib), "an empty queue grants one claim")
	require.False(t, scans.TryAcquire(1))
	require.True(t, writes.TryAcquire(mib))
	require.True(t, writes.TryAcquire(mib), "the guaranteed part")
	require.False(t, writes.TryAcquire(1))
}
