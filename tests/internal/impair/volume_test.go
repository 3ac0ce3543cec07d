package impair

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseWrites(t *testing.T) {
	got, err := parseWrites("  1 2 3 4   5 6 7 8 9 10 11 12 13 14 15 16 17\n")
	require.NoError(t, err)
	require.Equal(t, Writes{Requests: 5, Flushes: 16, Bytes: 7 * 512}, got)

	_, err = parseWrites("1 2 3 4 5 6 7 8 9 10 11\n") // older kernels do not count flushes
	require.ErrorContains(t, err, "field 12")
}
