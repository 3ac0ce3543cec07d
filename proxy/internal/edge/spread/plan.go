package spread

import (
	"maps"
	"math"
	"math/bits"
	"slices"
)

const (
	// settleRounds is the number of rounds for which an imbalance is left alone, because it may pass.
	settleRounds = 2
	// probeStreams is the number of streams that a round moves until moves have had an effect.
	probeStreams = 3
	// patientRounds is the number of rounds without an effect after which the pauses begin to double.
	// It covers the time that a load balancer needs to find a new proxy.
	patientRounds = 16
)

// plan decides how many streams of one kind this proxy moves in each round. The zero value is ready.
type plan struct {
	others    []uint64 // the proxies to which the fields below apply
	rounds    int      // since the imbalance began
	fruitless uint     // rounds since shortfall last fell
	shortfall float64  // the lowest fraction of all streams that the proxies below their share have lacked
}

// limit returns the most streams that a proxy holds in a balanced system. It allows for a load
// balancer that chooses at random, but never for more than 1.5 times a share of two or more.
func limit(share float64) float64 {
	return max(math.Ceil(share), min(1.5*share, 1.1*share+2*math.Sqrt(share)))
}

// next returns the number of streams to move, given this proxy's count and those of the others by their run ID.
func (p *plan) next(own int, others map[uint64]int) int {
	counts := append(slices.Collect(maps.Values(others)), own)
	total := 0
	for _, n := range counts {
		total += n
	}
	share := float64(total) / float64(len(counts))
	ids := slices.Sorted(maps.Keys(others))
	if float64(slices.Max(counts)) <= limit(share) || !slices.Equal(ids, p.others) {
		*p = plan{others: ids}
		return 0
	}
	lacking := 0
	for _, n := range counts {
		lacking += max(0, total-n*len(counts))
	}
	shortfall := float64(lacking) / float64(total*len(counts))
	excess := max(0, own-int(math.Ceil(share)))
	p.rounds++
	switch {
	case p.rounds <= settleRounds:
		p.shortfall = shortfall
		return 0
	case shortfall < p.shortfall:
		p.shortfall = shortfall
		p.fruitless = 0
		return min(excess, (own+1)/2)
	}
	p.fruitless++
	if p.fruitless > patientRounds && bits.OnesCount(p.fruitless) > 1 {
		return 0
	}
	return min(excess, probeStreams)
}
