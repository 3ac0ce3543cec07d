//go:build invariants || race

package memory

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReleasingMoreThanWasAcquiredPanics(t *testing.T) {
	q := NewQueue("test", 10)
	require.True(t, q.TryAcquire(5))
	q.Release(3)
	require.Panics(t, func() { q.Release(3) })
	q.Release(2)
	require.Zero(t, q.Used())
}
