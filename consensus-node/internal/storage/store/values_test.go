package store

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// requireValuesSurvive stores the values under neighboring keys, and reads them back after each step
// that encodes them. The encoder must manage without its fallback.
func requireValuesSurvive(t *testing.T, values [][]byte) {
	opts, logged := withLog(compressing())
	opts.NoSync = true
	h := newHistory(t, opts)
	for i, value := range values {
		h.put(fmt.Sprintf("key%06d", i), string(value))
	}
	requireValues := func(s *Store, step string) {
		r := reader(t, s)
		defer r.Close()
		for i, value := range values {
			kv, err := r.Value(rev(int64(i)+2, 0))
			require.NoError(t, err, "value %d after the %s", i, step)
			require.True(t, bytes.Equal(value, kv.GetValue()), "value %d after the %s", i, step)
		}
		require.NoError(t, s.verifyCurrent(t.Context()), step)
	}
	h.flush()
	requireValues(h.store, "commit")
	require.NoError(t, h.store.Defragment(t.Context()))
	requireValues(h.store, "defragmentation")
	requireValues(h.imported(), "import")
	require.NotContains(t, logged.String(), "level=ERROR")
}

// Each line's prefix is a match that costs more than it saves, so an S2 block outgrows the value.
// The last line is cut, so that the value ends soon after such a match.
func TestLinesWithACommonPrefixAreStored(t *testing.T) {
	rng := newRand(t)
	for _, lines := range []int{150, 185, 400} {
		requireValuesSurvive(t, testutil.RecordValues(rng, []byte("id="), 354, lines*354+20))
	}
}

// An encoder skips ahead in data that does not repeat, so it finds the prefix only at some lengths.
func TestRecordsOfEachLengthAreStored(t *testing.T) {
	const lengthMax, lengthsPerStore = 1024, 64
	rng := newRand(t)
	for first := 1; first <= lengthMax; first += lengthsPerStore {
		var values [][]byte
		for length := first; length < first+lengthsPerStore; length++ {
			prefix, size := []byte(randomText(rng, 3)), length*(16+rng.IntN(32))+rng.IntN(64)
			values = append(values, testutil.RecordValues(rng, prefix, length, size)...)
		}
		requireValuesSurvive(t, values)
	}
}

func TestRandomRecordsAreStored(t *testing.T) {
	rng := newRand(t)
	for range 30 {
		var values [][]byte
		for range 10 {
			values = append(values, testutil.RandomRecordValues(rng)...)
		}
		requireValuesSurvive(t, values)
	}
}

func FuzzStoredRecords(f *testing.F) { testutil.FuzzRecordValues(f, requireValuesSurvive) }
