package main

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// pendingMax limits the calls of an open loop that await a response. Later calls start late, which
// their latency includes.
const pendingMax = 20_000

// openLoop starts calls with Poisson arrivals at the rate that perSecond holds, whether or not earlier ones have
// returned, until ctx is done. next chooses the call that is due at the given time. It returns the first error.
func openLoop(ctx context.Context, perSecond *atomic.Int64, next func(random *rand.Rand, due time.Time) call) error {
	group, calling := errgroup.WithContext(context.WithoutCancel(ctx))
	group.SetLimit(pendingMax)
	random := rand.New(rand.NewPCG(5, 0))
	for due := time.Now(); ctx.Err() == nil && calling.Err() == nil; {
		due = due.Add(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(perSecond.Load())))
		time.Sleep(time.Until(due))
		do := next(random, due)
		group.Go(func() error { return do(calling) })
	}
	return group.Wait()
}

// periodically runs do at the given interval until ctx is done, and returns its first error before that.
func periodically(ctx context.Context, interval time.Duration, do call) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := do(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// The search for the highest rate raises the rate by rateStep until the p99 latency has been above
// latencyLimit at two rates in a row.
const (
	rateStep     = 1.25
	latencyLimit = 100 * time.Millisecond
)

// highestRate returns the highest rate, from first upwards, at which p99 is below latencyLimit, or 0 if there is
// none. One miss does not end the search, because a single stall of the machine can cause it.
func highestRate(first int64, p99 func(perSecond int64) (time.Duration, error)) (highest int64, _ error) {
	for rate, misses := first, 0; misses < 2; rate = int64(float64(rate) * rateStep) {
		latency, err := p99(rate)
		if err != nil {
			return 0, err
		}
		if misses++; latency > 0 && latency < latencyLimit {
			highest, misses = rate, 0
		}
	}
	return highest, nil
}

// rising is the steps that find the highest rate of an open loop. The other figures are those of its first rate.
func rising(ctx context.Context, st *stage) (err error) {
	if err := once(ctx, st); err != nil {
		return err
	}
	first := st.meter.perSecond.Load()
	st.highest, err = highestRate(first, func(perSecond int64) (time.Duration, error) {
		if perSecond != first {
			st.meter.perSecond.Store(perSecond)
			if err := pause(ctx, st.measured); err != nil {
				return 0, err
			}
		}
		return st.meter.forgetRecent(0.99), nil
	})
	return err
}
