package spread

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// The number of rounds in a period, with the default timeouts.
const minute, day = 15, 24 * 60 * 15

// fleet is a model of proxies whose moved streams go to a random one of those that the load balancer uses.
type fleet struct {
	counts []int
	plans  []plan
	random *rand.Rand
}

func newFleet(t *testing.T, counts ...int) *fleet {
	t.Helper()
	return &fleet{slices.Clone(counts), make([]plan, len(counts)), rand.New(rand.NewPCG(testutil.Seed(t), 0))}
}

// run plays rounds in which the load balancer uses the first proxies.
func (f *fleet) run(rounds, used int) (moved int) {
	for range rounds {
		announced := slices.Clone(f.counts)
		for i, own := range announced {
			others := map[uint64]int{}
			for id, n := range announced {
				others[uint64(id)] = n
			}
			delete(others, uint64(i))
			for range f.plans[i].next(own, others) {
				f.counts[i]--
				f.counts[f.random.IntN(used)]++
				moved++
			}
		}
	}
	return moved
}

func TestStreamsSpreadAndThenStay(t *testing.T) {
	for _, counts := range [][]int{{25, 0, 0}, {40, 0}, {500, 500, 0, 0}, {100_000, 0, 0, 0, 0, 0, 0, 0}} {
		f := newFleet(t, counts...)
		total := counts[0] + counts[1]
		require.Less(t, f.run(2*minute, len(counts)), 3*total)
		require.LessOrEqual(t, slices.Max(f.counts), 3*total/2/len(counts), "%v became %v", counts, f.counts)
		f.run(2*minute, len(counts))
		require.Zero(t, f.run(60*minute, len(counts)), "%v", f.counts)
	}
}

func TestBalancedProxiesMoveNothing(t *testing.T) {
	for _, counts := range [][]int{{0, 0}, {1000}, {1, 0, 0}, {2, 1, 1}, {12, 7, 6}, {1100, 1000, 900}} {
		require.Zero(t, newFleet(t, counts...).run(minute, len(counts)), "%v", counts)
	}
}

func TestBriefImbalanceMovesNothing(t *testing.T) {
	f := newFleet(t, 10, 10)
	for range 10 {
		f.counts[0] = 10
		require.Zero(t, f.run(1, 2))
		f.counts[0] = 100
		require.Zero(t, f.run(settleRounds, 2))
	}
}

func TestUnusedProxyCostsFewStreams(t *testing.T) {
	f := newFleet(t, 3000, 3000, 0)
	require.Less(t, f.run(day, 2), 200)
	require.LessOrEqual(t, f.run(day, 2), 2*probeStreams)
}

func TestLoadBalancerFindsProxiesLate(t *testing.T) {
	f := newFleet(t, 3000, 0, 0)
	require.Less(t, f.run(minute*2/3, 1), 30)
	f.run(minute*4/3, 3)
	require.LessOrEqual(t, slices.Max(f.counts), 1500)
}
