package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAListOfRevisions(t *testing.T) {
	list, ok := ParseList("7-9,12,14-15")
	require.True(t, ok)
	require.Equal(t, ListOf([]int64{7, 8, 9, 12, 14, 15}), list)
	require.Equal(t, "7-9,12,14-15", list.String())
	for _, text := range []string{"", "0-2", "3-2", "7,7", "9,7", "7-", "-7", "7,", "7-8-9", "last"} {
		_, ok := ParseList(text)
		require.False(t, ok, text)
	}
}
