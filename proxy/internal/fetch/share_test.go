package fetch

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

type result struct {
	key      string
	started  time.Time
	released atomic.Bool
}

// Callers arrive and time out at random, and fetches succeed, fail, ignore their cancellation or hang.
func TestRandomCallers(t *testing.T) {
	const callers, delayMax, fetchTime = 300, 30 * time.Millisecond, 20 * time.Millisecond
	errFetch := errors.New("the fetch failed")
	seed := testutil.Seed(t)
	for round := range uint64(30) {
		testutil.Simulate(t, func(t *testing.T) {
			var fetches, held, served atomic.Int64
			g := &Group[string, *result]{
				Fetch: func(ctx context.Context, requests []string) (*result, error) {
					r := &result{key: requests[0], started: time.Now()}
					switch fetches.Add(1) % 8 {
					case 0:
						<-ctx.Done()
						return nil, ctx.Err()
					case 1:
						return nil, errFetch
					}
					time.Sleep(fetchTime)
					held.Add(1)
					return r, nil
				},
				Release: func(r *result) {
					assert.False(t, r.released.Swap(true))
					held.Add(-1)
				},
			}
			var all sync.WaitGroup
			random := rand.New(rand.NewPCG(seed, round))
			for range callers {
				time.Sleep(time.Duration(random.Int64N(int64(3 * time.Millisecond))))
				key, timeout := string(rune('a'+random.IntN(2))), time.Duration(random.Int64N(int64(6*fetchTime)))
				all.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					arrived := time.Now()
					err := g.Do(ctx, key, key, delayMax, func(r *result) {
						served.Add(1)
						assert.Equal(t, key, r.key)
						assert.WithinRange(t, r.started, arrived, arrived.Add(delayMax), "round %d", round)
						assert.False(t, r.released.Load())
					})
					if err != nil && !errors.Is(err, errFetch) {
						assert.Equal(t, timeout, time.Since(arrived), "round %d", round)
						assert.ErrorIs(t, err, context.DeadlineExceeded, "round %d", round)
					}
				})
			}
			all.Wait()
			time.Sleep(time.Second)
			require.Greater(t, served.Load(), 2*fetches.Load(), "round %d", round)
			require.Zero(t, held.Load(), "round %d", round)
			g.mu.Lock()
			defer g.mu.Unlock()
			require.Empty(t, g.keys, "round %d", round)
		})
	}
}

func TestInFlightKeepsAndAllocatesNothing(t *testing.T) {
	f := NewInFlight()
	a, b := f.Hash([]byte("a")), f.Hash([]byte("b"))
	require.Equal(t, []int{1, 1, 2, 0, 0}, []int{f.Add(a, 1), f.Add(b, 1), f.Add(a, 1), f.Add(a, -2), f.Add(b, -1)})
	require.Zero(t, testing.AllocsPerRun(100, func() { f.Add(a, -f.Add(a, 1)) }))
	require.Empty(t, f.calls)
}
