package await_test

import (
	"math"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/await"
)

func TestOnlyRises(t *testing.T) {
	var signed await.Highest[int64]
	require.Zero(t, signed.Raise(-1))
	require.EqualValues(t, 5, signed.Raise(5))
	require.EqualValues(t, 5, signed.Raise(3))

	var unsigned await.Highest[uint64]
	unsigned.Raise(math.MaxUint64)
	require.Equal(t, uint64(math.MaxUint64), unsigned.Raise(1))
}

func TestConcurrentRaises(t *testing.T) {
	var value await.Highest[int64]
	var raising sync.WaitGroup
	for number := range int64(100) {
		raising.Go(func() { value.Raise(number) })
	}
	raising.Wait()
	require.EqualValues(t, 99, value.Load())
}
