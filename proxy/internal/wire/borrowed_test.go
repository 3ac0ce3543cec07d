package wire_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestBorrowedValuesHaveTheSameEncoding(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	joined := func(fragments []wire.Parts) (all [][]byte) {
		for _, parts := range fragments {
			all = append(all, slices.Concat(parts...))
		}
		return all
	}
	for range 200 {
		source := make([]*feedv1.Revision, 1+random.IntN(3))
		for i := range source {
			source[i] = &feedv1.Revision{Revision: int64(i + 1)}
			for n := range byte(1 + random.IntN(5)) {
				value := bytes.Repeat([]byte{n}, 100*random.IntN(4))
				source[i].Events = append(source[i].Events, &feedv1.Event{Deleted: true, Kv: []byte{n}, PreviousKv: value})
			}
		}
		previous, head := random.IntN(4) > 0, &wire.WatchHead{WatchID: 1}
		want, got := wire.EncodeEvents(source, previous, math.MaxInt, nil), wire.EncodeEvents(source, previous, 100, nil)
		require.Equal(t, want.Response(head), got.Response(head))
		for i := range source {
			require.Equal(t, want.Bytes(i, want.Len()), slices.Concat(got.AppendParts(nil, i, got.Len())...))
			require.Equal(t, want.Size(0, i+1), got.AppendParts(nil, 0, i+1).Size())
			require.Equal(t, joined(want.Split(i, 400)), joined(got.Split(i, 400)))
			require.Equal(t, want.WithoutPrevious(i).Bytes(0, 1), got.WithoutPrevious(i).Bytes(0, 1))
		}
	}
}
