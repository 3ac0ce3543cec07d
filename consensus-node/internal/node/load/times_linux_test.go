package load

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOwnWorkShows(t *testing.T) {
	before := OfAllowed()
	for deadline := time.Now().Add(time.Minute); OfAllowed().BusyS < before.BusyS+0.05; {
		require.True(t, time.Now().Before(deadline))
	}
	require.Positive(t, OfAllowed().IdleS)
}
