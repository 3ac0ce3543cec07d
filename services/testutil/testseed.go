package testutil

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// This file chooses the seeds of randomized tests.
//
// `make test-properties` repeats the tests of every package that calls Seed or Simulate, with new seeds.

// Seed returns and logs the seed in HOLDFAST_SEED. Without it the seed is 1, so that every change is tested
// with the same input, or a new one if a -duration flag asks for a long run.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed := uint64(1)
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "duration" {
			seed = rand.Uint64()
		}
	})
	if text := os.Getenv("HOLDFAST_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			tb.Fatalf("HOLDFAST_SEED: %v", err)
		}
	}
	tb.Logf("HOLDFAST_SEED=%d", seed)
	return seed
}
