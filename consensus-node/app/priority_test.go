package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLeaderPriorityFlag(t *testing.T) {
	var p leaderPriority
	for text, want := range map[string]int64{"7": 7, "-1": -1, "east=2, west=1": 2, "east=2,db-0=0": 0, "db-0=3": 3, "db-1=3": 0} {
		require.NoError(t, p.Set(text))
		require.Equal(t, want, p.of("db-0", "east"), text)
	}
	for _, text := range []string{"", "high", "1.5", "=1", "east=", "east=1,", "east=1,east=2", "99999999999999999999"} {
		require.Error(t, p.Set(text), text)
	}
}
