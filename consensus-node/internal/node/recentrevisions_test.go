package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Every tenth entry raises the revision by two. A result may be too high, but never too low.
func TestRecentRevisions(t *testing.T) {
	const raises = 1000
	var recent recentRevisions
	after := func(index uint64) int64 { return 1 + 2*int64(index/10) }
	require.EqualValues(t, 7, recent.at(3, 7), "it remembers nothing after a start")
	for index := uint64(10); index <= 10*raises; index += 10 {
		recent.add(index, after(index-1))
	}
	latest := after(10 * raises)
	for index := range uint64(10*raises + 5) {
		got := recent.at(index, latest)
		if index >= 10*uint64(raises-len(recent.ring)) {
			require.Equal(t, after(index), got, index)
		}
		require.GreaterOrEqual(t, got, after(index), index)
	}
	require.Equal(t, after(9000), recent.at(9000, after(9000)), "entries after the view do not count")
}
