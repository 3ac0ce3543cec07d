package compressed_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/internal/lz/lztest"
	"github.com/holdfastdb/holdfast/services/schema/compressed"
	"github.com/holdfastdb/holdfast/services/testseed"
)

// block encodes value against base, and checks the result with the library's decoder, which all releases use.
func block(tb testing.TB, e *compressed.Encoder, base, value []byte) []byte {
	tb.Helper()
	row, err := proto.Marshal(&mvccpb.KeyValue{Value: base})
	require.NoError(tb, err)
	encoded, err := e.Block(nil, value, compressed.Revision{Main: 2}, &compressed.Decoder{Find: func(compressed.Revision) []byte { return row }})
	require.NoError(tb, err)
	got, err := s2.MakeDict(bytes.Clone(base[:min(len(base), s2.MaxDictSize)]), nil).Decode(nil, encoded)
	require.NoError(tb, err, "a value of %d bytes with a base of %d", len(value), len(base))
	require.True(tb, bytes.Equal(value, got))
	return encoded
}

func TestBlocksAreS2AndIndependentOfEarlierOnes(t *testing.T) {
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	var used compressed.Encoder
	for range 1000 {
		baseBytes := s2.MinDictSize - 1 + lztest.Size(rng, 17)
		data := lztest.Extend(rng, lztest.Extend(rng, nil, baseBytes), lztest.Size(rng, 17)-1)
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

func TestABlockNeedsItsBase(t *testing.T) {
	_, err := new(compressed.Encoder).Block(nil, []byte("value"), compressed.Revision{Main: 2}, &compressed.Decoder{Find: func(compressed.Revision) []byte { return nil }})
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
