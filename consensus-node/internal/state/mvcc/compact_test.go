package mvcc

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Compactions that come faster than a sweep goes through the keys keep none from its end: what is obsolete leaves the bucket all the time.
func TestSweepsEndWhileCompactionsCome(t *testing.T) {
	const keys, limit = 100, 10
	s, b := New(), newBucket()
	for i := range 20 * keys {
		put(t, s, b, fmt.Sprint("k", i%keys), "v")
		require.NoError(t, s.Compact(s.Revision()))
		drop, _ := s.CompactStep(limit, limit)
		require.True(t, b.drop(drop))
		require.Less(t, len(b.writes), 2*keys, "after %d compactions", i+1)
	}
}
