package compressed_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// block encodes value against base, and checks the result with the library's decoder, which all releases use.
func block(tb testing.TB, e *compressed.Encoder, base, value []byte) []byte {
	tb.Helper()
	row, err := proto.Marshal(&mvccpb.KeyValue{Value: base})
	require.NoError(tb, err)
	bases := &compressed.Decoder{Find: func(compressed.Revision) []byte { return row }}
	encoded, err := e.Block(nil, value, compressed.Revision{Main: 2}, bases)
	require.NoError(tb, err)
	got, err := s2.MakeDict(bytes.Clone(base[:min(len(base), s2.MaxDictSize)]), nil).Decode(nil, encoded)
	require.NoError(tb, err, "a value of %d bytes with a base of %d", len(value), len(base))
	require.True(tb, bytes.Equal(value, got))
	return encoded
}

func TestBlocksAreS2AndIndependentOfEarlierOnes(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	var used compressed.Encoder
	for range 1000 {
		baseBytes := s2.MinDictSize - 1 + testutil.Size(rng, 17)
		data := testutil.Extend(rng, testutil.Extend(rng, nil, baseBytes), testutil.Size(rng, 19)-1)
		base, value := data[:baseBytes], data[baseBytes:]
		require.Equal(t, block(t, &compressed.Encoder{}, base, value), block(t, &used, base, value))
	}
}

func TestABlockHoldsLittleMoreThanTheDifference(t *testing.T) {
	for _, size := range []int{300, 5000, s2.MaxDictSrcOffset - 1, s2.MaxDictSrcOffset, s2.MaxDictSize} {
		base := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(base) // never fails
		changed := bytes.Clone(base)
		changed[size/2]++
		for _, value := range [][]byte{base, changed, append(bytes.Clone(base[size/3:]), base[:size/3]...)} {
			require.Less(t, len(block(t, &compressed.Encoder{}, base, value)), 50, "%d bytes", size)
		}
	}
}

// Only the first 64 KiB of a value can refer to the dictionary. The rest must find the same bytes in the value.
func TestALargeValueRepeatsItsBaseForLittle(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for _, size := range []int{100, 3000, 60_000} {
		base := testutil.Records(rng, nil, size, size)
		require.Less(t, len(block(t, &compressed.Encoder{}, base, bytes.Repeat(base, 1<<20/size))), 1000, size)
	}
}

func blocksOfAllPairs(t *testing.T, values [][]byte) {
	var e compressed.Encoder
	for _, base := range values {
		for _, value := range values {
			if len(base) >= s2.MinDictSize {
				block(t, &e, base, value)
			}
		}
	}
}

func TestBlocksOfRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 200 {
		blocksOfAllPairs(t, testutil.RandomRecordValues(rng))
	}
}

func FuzzBlocksOfRecords(f *testing.F) { testutil.FuzzRecordValues(f, blocksOfAllPairs) }

func TestABlockNeedsItsBase(t *testing.T) {
	bases := &compressed.Decoder{Find: func(compressed.Revision) []byte { return nil }}
	_, err := new(compressed.Encoder).Block(nil, []byte("value"), compressed.Revision{Main: 2}, bases)
	require.ErrorContains(t, err, "base 2_0")
}

func FuzzBlock(f *testing.F) {
	f.Add([]byte("a base that repeats, a base that repeats"), []byte("that repeats, a value that repeats"))
	f.Fuzz(func(t *testing.T, base, value []byte) {
		if len(base) >= s2.MinDictSize {
			block(t, &compressed.Encoder{}, base, value)
		}
	})
}
