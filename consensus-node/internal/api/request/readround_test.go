package request

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRoundsOverlapOnlyBetweenFarMembers(t *testing.T) {
	var q readRound
	atOnce := func() (rounds int) {
		for q.add([]read{{}}) {
			require.Len(t, q.take(), 1)
			rounds++
		}
		require.Len(t, q.take(), 1, "the first round to end answers the read that found no room")
		for range rounds {
			require.Empty(t, q.take())
		}
		return rounds
	}
	observe := func(times int, took time.Duration) {
		for range times {
			q.observe(took)
		}
	}
	require.Equal(t, 1, atOnce())
	observe(1, 50*time.Millisecond)
	require.Equal(t, 6, atOnce())
	observe(1, time.Millisecond)
	observe(recentRounds, time.Second)
	require.Equal(t, 1, atOnce(), "near members under load")
	observe(recentRounds, time.Second)
	require.Equal(t, roundsMax, atOnce())
}
