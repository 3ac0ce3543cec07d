package background_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
)

const generation = 7

// tenMinutes returns the ages after ten minutes, in each of which the head has grown by 10.
func tenMinutes() *background.Ages {
	ages := &background.Ages{Retention: time.Hour}
	for minute := range 11 {
		ages.Observe(time.Duration(minute)*time.Minute, generation, int64(10*minute), -1)
	}
	return ages
}

func TestAgesContinueAfterARestart(t *testing.T) {
	const start = 3 * time.Second
	ages := &background.Ages{Retention: time.Hour}
	ages.Decode(start, tenMinutes().Encode(20*time.Minute))
	ages.Observe(start, generation, 100, -1)
	for running, want := range map[time.Duration]int64{
		0: 0, 41*time.Minute - 1: 0, 41 * time.Minute: 10, 45*time.Minute + time.Second: 50, 9 * time.Hour: 100,
	} {
		require.Equal(t, want, ages.Reached(start+running, time.Hour), "after %v", running)
	}
}

func TestAgesOfOtherRevisionsAreDropped(t *testing.T) {
	const now = 11 * time.Minute
	for name, tc := range map[string]struct {
		generation             uint64
		head, compacted, reach int64
	}{
		"the same history": {generation: generation, head: 100, reach: 100},
		"a new generation": {generation: generation + 1, head: 100, reach: 0},
		"a lower head":     {generation: generation, head: 55, reach: 50},
		"a compaction":     {generation: generation, head: 100, compacted: 100, reach: 0},
	} {
		ages := tenMinutes()
		ages.Observe(now, tc.generation, tc.head, tc.compacted)
		require.Equal(t, tc.reach, ages.Reached(now, time.Minute), name)
		require.Equal(t, tc.compacted == tc.head, ages.Empty(), name)
	}
}

func TestDamagedAgesAreIgnored(t *testing.T) {
	stored := tenMinutes().Encode(time.Hour)
	for i := range stored {
		flipped := slices.Clone(stored)
		flipped[i] ^= 0x10
		for _, data := range [][]byte{flipped, stored[:i], make([]byte, i)} {
			ages := &background.Ages{Retention: time.Hour}
			ages.Decode(0, data)
			require.True(t, ages.Empty(), "%x", data)
		}
	}
}

// No compaction succeeds here, and each second has one revision.
func TestAgesAreBoundedAndNeverTooHigh(t *testing.T) {
	const seconds, retention = 20_000, 5000
	ages := &background.Ages{Retention: retention * time.Second}
	for second := range int64(seconds) {
		now := time.Duration(second) * time.Second
		ages.Observe(now, generation, second, -1)
		if reached := ages.Reached(now, ages.Retention); second > retention+2 {
			require.LessOrEqual(t, reached, second-retention)
			require.Greater(t, reached, second-retention-retention/1000)
		}
	}
	require.Less(t, len(ages.Encode(seconds*time.Second)), 16<<10)
}
