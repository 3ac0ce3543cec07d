package framework

import (
	"testing"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// Seed returns and logs the seed of a randomized test: given if it is not 0, or else that of [testutil.Seed].
func Seed(tb testing.TB, given uint64) uint64 {
	tb.Helper()
	if given == 0 {
		return testutil.Seed(tb)
	}
	tb.Logf("-seed=%d", given)
	return given
}
