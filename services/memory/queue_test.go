package memory

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// user is a client that makes the same claim from several goroutines, each in a loop.
type user struct {
	claim Claim
	loops int
}

// shares runs the users for a minute and returns the share of the total cost that each was granted. A claim is held
// for a millisecond per unit of cost.
func shares(t *testing.T, capacity int64, users ...user) []float64 {
	t.Helper()
	granted := make([]float64, len(users))
	testutil.Simulate(t, func(t *testing.T) {
		q := NewQueue("test", capacity)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var all sync.WaitGroup
		var mu sync.Mutex
		var total float64
		for i, u := range users {
			for range u.loops {
				all.Go(func() {
					for ctx.Err() == nil {
						if q.Acquire(ctx, u.claim) != nil {
							continue
						}
						mu.Lock()
						granted[i], total = granted[i]+float64(u.claim.Cost), total+float64(u.claim.Cost)
						mu.Unlock()
						time.Sleep(time.Duration(u.claim.Cost) * time.Millisecond)
						q.Release(u.claim.Cost)
					}
				})
			}
		}
		all.Wait()
		for i := range granted {
			granted[i] /= total
		}
	})
	return granted
}

func TestIdentitiesGetEqualCost(t *testing.T) {
	got := shares(t, 40,
		user{Claim{Client: Client{1, 1}, Cost: 40}, 100},
		user{Claim{Client: Client{2, 2}, Cost: 10}, 10},
		user{Claim{Client: Client{3, 3}, Cost: 20}, 5})
	require.InDeltaSlice(t, []float64{0.333, 0.333, 0.333}, got, 0.02)
}

func TestConnectionsShareTheirIdentity(t *testing.T) {
	got := shares(t, 10,
		user{Claim{Client: Client{1, 1}, Cost: 10}, 50},
		user{Claim{Client: Client{1, 2}, Cost: 10}, 3},
		user{Claim{Client: Client{3, 3}, Cost: 10}, 3})
	require.InDeltaSlice(t, []float64{0.25, 0.25, 0.5}, got, 0.02)
}

func TestClaimsThatTimeOutCostNothing(t *testing.T) {
	got := shares(t, 10,
		user{Claim{Client: Client{1, 1}, Cost: 10, Timeout: 205*time.Millisecond + time.Nanosecond}, 50},
		user{Claim{Client: Client{2, 2}, Cost: 10}, 3})
	require.InDeltaSlice(t, []float64{0.5, 0.5}, got, 0.05)
}

func TestOnlyTheClientThatFilledTheQueueIsRefused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		q := NewQueue("test", 1)
		require.True(t, q.TryAcquire(1))
		ctx, cancel := context.WithCancel(t.Context())
		greedy, other := Claim{Client: Client{1, 1}, Cost: 1, HeldBytes: heldBytesMax}, Claim{Client: Client{2, 2}, Cost: 1}
		results := make(chan error, 2)
		go func() { results <- q.Acquire(ctx, greedy) }()
		synctest.Wait()
		require.False(t, q.OthersWait(greedy.Client))
		require.Equal(t, ErrRefused, q.Acquire(ctx, greedy))
		go func() { results <- q.Acquire(t.Context(), other) }()
		synctest.Wait()
		require.True(t, q.OthersWait(greedy.Client))

		cancel()
		require.Equal(t, codes.Canceled, status.Code(<-results))
		q.Release(1)
		require.NoError(t, <-results)
		other.Timeout = time.Second
		require.Equal(t, ErrRefused, q.Acquire(t.Context(), other))
		require.NoError(t, promtest.CollectAndCompare(q, strings.NewReader(`
# HELP holdfast_queue_refused_total Calls refused because an overload queue was full or they waited too long.
# TYPE holdfast_queue_refused_total counter
holdfast_queue_refused_total{queue="test"} 2
`), "holdfast_queue_refused_total"))
	})
}

func TestABurstDoesNotGetOtherConnectionsRefused(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		q := NewBudget(200<<20).Queue("test", 1)
		q.Take(1)
		accepted := func(client Client, calls, bytes int) int {
			before := q.Waiting()
			for range calls {
				go q.Acquire(t.Context(), Claim{Client: client, Cost: 1, HeldBytes: bytes})
			}
			synctest.Wait()
			return q.Waiting() - before
		}
		require.Less(t, accepted(Client{1, 1}, 3000, 12_000), 2000)
		require.Equal(t, 20, accepted(Client{1, 2}, 20, 100), "small calls of the same user")
		require.Equal(t, 1, accepted(Client{1, 3}, 1, 1<<20), "a large call of the same user")
		require.Equal(t, 20, accepted(Client{4, 4}, 20, 100), "small calls of another user")
		require.Less(t, accepted(Client{1, 5}, 3000, 12_000), 100, "a second burst")
		require.Zero(t, accepted(Client{1, 1}, 1, 100))
	})
}

func TestTheMemoryOfWaitingClaimsIsBounded(t *testing.T) {
	const megabyte = 1<<20 - waiterBytes
	for name, tc := range map[string]struct {
		limit              int64
		identities         uint64
		connections        uint64
		heldBytes, waiting int
	}{
		"one client":                 {256 << 20, 1, 1, megabyte, 64},
		"one client, high limit":     {4 << 30, 1, 1, megabyte, 1024},
		"many connections of a user": {256 << 20, 1, 2000, megabyte, 80},
		"many clients":               {256 << 20, 2000, 2000, megabyte, 96},
		"many clients, small claims": {64 << 20, 2000, 2000, 100, 2000},
	} {
		testutil.Simulate(t, func(t *testing.T) {
			q := NewBudget(tc.limit).Queue("test", 1)
			q.Take(1)
			for n := range uint64(2000) {
				client := Client{n % tc.identities, n % tc.connections}
				go q.Acquire(t.Context(), Claim{Client: client, Cost: 1, HeldBytes: tc.heldBytes})
			}
			synctest.Wait()
			require.Equal(t, tc.waiting, q.Waiting(), name)
		})
	}
}

func TestCapacityHoldsAndNothingLeaks(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const capacity = 100
		q := NewQueue("test", capacity)
		var all sync.WaitGroup
		seed := testutil.Seed(t)
		for client := range uint64(30) {
			random := rand.New(rand.NewPCG(seed, client))
			all.Go(func() {
				for range 200 {
					claim := Claim{
						Client: Client{client % 3, client % 7}, Cost: 1 + random.Int64N(capacity), Timeout: time.Duration(1+random.IntN(50)) * time.Millisecond,
					}
					if q.Acquire(t.Context(), claim) != nil {
						continue
					}
					if used := q.Used(); used > capacity {
						t.Errorf("%d in use", used)
					}
					time.Sleep(time.Duration(random.IntN(3)) * time.Millisecond)
					q.Release(claim.Cost)
				}
			})
		}
		all.Wait()
		require.Zero(t, q.Used())
		require.Zero(t, q.Waiting())
		require.Zero(t, q.heldBytes)
		require.Empty(t, q.flows)
		require.Empty(t, q.connections)
	})
}

func TestAnAlternatingQueueServesTheNewestClaimInEverySecondTurn(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		q, granted := NewQueue("test", 10).Alternate(), make(chan int64)
		q.Take(10)
		for cost := int64(6); cost <= 10; cost++ { // cheaper claims are due earlier
			go func() {
				if q.Acquire(t.Context(), Claim{Client: Client{uint64(cost), uint64(cost)}, Cost: cost}) == nil {
					granted <- cost
				}
			}()
			synctest.Wait()
		}
		var order []int64
		for range 5 {
			q.Release(q.Used())
			order = append(order, <-granted)
		}
		require.Equal(t, []int64{6, 10, 7, 9, 8}, order)
		require.Zero(t, q.Waiting())
	})
}
