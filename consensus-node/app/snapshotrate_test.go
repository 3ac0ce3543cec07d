package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSnapshotRateKeepsItsReleasedValues(t *testing.T) {
	for text, want := range map[string]int64{"auto": 0, "0": unlimitedRate, "67108864": 64 << 20, "18446744073709551615": unlimitedRate} {
		var rate snapshotRate
		require.NoError(t, rate.Set(text))
		require.Equal(t, text, rate.String())
		require.Equal(t, want, transportRate(uint64(rate)))
	}
	require.Error(t, new(snapshotRate).Set("-1"))
}
