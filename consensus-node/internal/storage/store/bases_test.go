package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// twice writes each of count random values, and then replaces it with next of it.
func twice(count, size int, next func(*rand.Rand, string) string) func(*history, *rand.Rand) {
	return func(h *history, rng *rand.Rand) {
		for i := range count {
			key, value := fmt.Sprint("key", i), randomText(rng, size)
			h.put(key, value)
			h.put(key, next(rng, value))
		}
	}
}

func unchanged(_ *rand.Rand, value string) string { return value }

// costlyBases holds histories whose compacted bases take more space than they save.
var costlyBases = map[string]func(*history, *rand.Rand){
	"larger than a dictionary": twice(20, 130_000, unchanged),
	"small":                    twice(3000, 200, unchanged),
	"partly changed":           twice(100, 20_000, func(rng *rand.Rand, value string) string { return value[:14_000] + randomText(rng, 6000) }),
	"shortened":                twice(100, 20_000, func(_ *rand.Rand, value string) string { return value[:6000] }),
	"siblings deleted later": func(h *history, rng *rand.Rand) {
		for i := range 50 {
			value := randomText(rng, 30_000)
			h.put(fmt.Sprint("key", i, "/"), value)
			for j := range 6 {
				h.put(fmt.Sprint("key", i, "/", j), value[:10_000])
			}
			h.remove(fmt.Sprint("key", i, "/"))
		}
		h.compact()
		for i := range 50 {
			for j := range 5 {
				h.remove(fmt.Sprint("key", i, "/", j))
			}
		}
	},
}

func TestCompactedDataIsNoLargerThanWithoutCompression(t *testing.T) {
	for name, write := range costlyBases {
		t.Run(name, func(t *testing.T) {
			seed := newRand(t).Uint64()
			h, plain := newHistory(t, compressing()), newHistory(t, testOptions())
			for _, each := range []*history{h, plain} {
				write(each, rand.New(rand.NewPCG(seed, 0)))
				each.flush()
			}
			_, _, err := h.store.Scrub() // the pass must survive the changed rows
			require.NoError(t, err)
			h.compact()
			plain.compact()

			require.GreaterOrEqual(t, h.store.Saved(), int64(0))
			require.Less(t, h.store.SizeInUse(), plain.store.SizeInUse()*115/100, "deletions leave the pages filled differently")
			require.Equal(t, plain.content(), h.content())
			requireAccounts(t, h.store)
			for complete := false; !complete; {
				_, complete, err = h.store.Scrub()
				require.NoError(t, err)
			}
			require.NoError(t, h.store.verifyCurrent(t.Context()))
		})
	}
}

func TestCompactionReleasesBasesAfterTheFlagIsDropped(t *testing.T) {
	h := newHistory(t, compressing())
	costlyBases["larger than a dictionary"](h, newRand(t))
	h.reopen(testOptions())
	h.compact()
	require.Less(t, h.store.SizeInUse(), int64(20*130_000*11/10))
}

func TestASmallDatabaseReleasesBasesWhateverOtherValuesSave(t *testing.T) {
	opts := compressing()
	opts.LargeBytes = DefaultLargeBytes
	h := newHistory(t, opts)
	h.put("text", strings.Repeat("a", 5<<20))
	costlyBases["larger than a dictionary"](h, newRand(t))
	h.compact()
	require.Less(t, h.store.SizeInUse(), int64(20*130_000*11/10))
}

func TestAnUnfinishedCompactionReleasesBases(t *testing.T) {
	h := newHistory(t, compressing())
	costlyBases["larger than a dictionary"](h, newRand(t))
	h.flush()
	h.apply(Batch{Drop: h.old})
	h.flush()
	require.GreaterOrEqual(t, h.store.Saved(), int64(0))
}
