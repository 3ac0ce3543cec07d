package framework

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// Seed returns and logs the seed of a randomized test: given if it is not 0, or else HOLDFAST_SEED.
// Without either it is 1, so that every change is tested with the same input, or a new one if the
// -duration flag asks for a long run.
func Seed(tb testing.TB, given uint64) uint64 {
	tb.Helper()
	seed := given
	if text := os.Getenv("HOLDFAST_SEED"); seed == 0 && text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		require.NoError(tb, err, "HOLDFAST_SEED")
	}
	if seed == 0 {
		seed = 1
		flag.Visit(func(f *flag.Flag) {
			if f.Name == "duration" {
				seed = rand.Uint64()
			}
		})
	}
	tb.Logf("seed %d (run again with -seed=%d)", seed, seed)
	return seed
}
