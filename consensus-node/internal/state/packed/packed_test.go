package packed_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func shape(e *feedv1.Event) packed.Event {
	return packed.Event{
		KeyLen: len(e.GetKey()), KVLen: len(e.GetKv()), PreviousKVLen: len(e.GetPreviousKv()),
		PreviousModRevision: e.GetPreviousModRevision(), Deleted: e.GetDeleted(),
	}
}

func pack(revisions []*feedv1.Revision, ahead func(left int) packed.Ahead) []packed.Run {
	var w packed.Writer
	for i, r := range revisions {
		size := 0
		for _, e := range r.GetEvents() {
			size += shape(e).Size()
		}
		w.Revision(r.GetRevision(), r.GetSpanContext(), size, ahead(len(revisions)-1-i))
		for _, e := range r.GetEvents() {
			slots := w.Event(shape(e))
			_, _, _ = append(slots.Key, e.GetKey()...), append(slots.KV, e.GetKv()...), append(slots.PreviousKV, e.GetPreviousKv()...)
		}
	}
	return w.Runs()
}

func inOne(left int) packed.Ahead { return packed.Ahead{Revisions: left, Bytes: 1 << 20} }

// drawn are revisions whose lengths and numbers lie on both sides of those at which a varint grows.
func drawn(chance *rand.Rand) (revisions []*feedv1.Revision) {
	some := func(least int) []byte {
		b := make([]byte, max(least, []int{0, 0, 1, 60, 120, 1<<14 - 10}[chance.IntN(6)]+chance.IntN(2)*chance.IntN(16)))
		for i := range min(len(b), 200) {
			b[len(b)-1-i] = byte(chance.Uint32())
		}
		return b
	}
	first := max(1, int64(1)<<(7*chance.IntN(9))-3)
	for i := range int64(1 + chance.IntN(12)) {
		r := &feedv1.Revision{Revision: first + i, SpanContext: some(0)}
		for range 1 + chance.IntN(2)*chance.IntN(4) {
			r.Events = append(r.Events, &feedv1.Event{
				Key: some(1), Kv: some(0), PreviousKv: some(0), Deleted: chance.IntN(2) == 0, PreviousModRevision: chance.Int64N(2) * first,
			})
		}
		revisions = append(revisions, r)
	}
	return revisions
}

func encoded(t *testing.T, revisions []*feedv1.Revision) []byte {
	t.Helper()
	data, err := (&feedv1.Message{Revisions: revisions}).MarshalVT()
	require.NoError(t, err)
	return data
}

func size(revisions []*feedv1.Revision) (n int) {
	for _, r := range revisions {
		n += protowire.SizeBytes(r.SizeVT())
	}
	return n
}

func TestWhatIsWrittenIsDecodedWhateverWasExpected(t *testing.T) {
	chance := rand.New(rand.NewPCG(testutil.Seed(t), 1))
	for range 300 {
		revisions := drawn(chance)
		runs := pack(revisions, func(int) packed.Ahead { return packed.Ahead{Revisions: chance.IntN(5), Bytes: chance.IntN(1 << 16)} })
		require.Equal(t, encoded(t, revisions), encoded(t, packed.Decode(runs...)))
		next, bytes := revisions[0].GetRevision(), 0
		for _, run := range runs {
			require.Equal(t, next, run.First())
			require.Greater(t, run.Memory(), run.Size())
			next, bytes = run.Last()+1, bytes+run.Size()
		}
		require.Equal(t, revisions[len(revisions)-1].GetRevision()+1, next)
		require.Equal(t, size(revisions), bytes)
	}
}

func TestSelectLeavesOutEventsAndEmptyRevisions(t *testing.T) {
	chance := rand.New(rand.NewPCG(testutil.Seed(t), 3))
	wants := func(key []byte) bool { return key[len(key)-1]%3 == 0 }
	for range 300 {
		revisions := drawn(chance)
		runs := pack(revisions, inOne)
		revisions = slices.DeleteFunc(revisions, func(r *feedv1.Revision) bool {
			r.Events = slices.DeleteFunc(r.Events, func(e *feedv1.Event) bool { return !wants(e.GetKey()) })
			return len(r.GetEvents()) == 0
		})
		require.Equal(t, encoded(t, revisions), encoded(t, packed.Select(wants, runs...)))
	}
}

func TestPartsOfARun(t *testing.T) {
	var revisions []*feedv1.Revision
	for i := range 6 {
		revisions = append(revisions, &feedv1.Revision{Revision: int64(10 + i), Events: []*feedv1.Event{{Key: make([]byte, 140-7*i)}}})
	}
	runs := pack(revisions, inOne)
	require.Len(t, runs, 1)
	require.Equal(t, runs[0], runs[0].After(3))
	for from := range revisions {
		rest := runs[0].After(revisions[from].GetRevision() - 1)
		for to := from + 1; to <= len(revisions); to++ {
			want := revisions[from:to]
			part := rest.Within(size(want))
			require.Equal(t, part, rest.UpTo(want[len(want)-1].GetRevision()))
			require.Equal(t, encoded(t, want), encoded(t, packed.Decode(part)))
			require.Equal(t, []int64{want[0].GetRevision(), want[len(want)-1].GetRevision()}, []int64{part.First(), part.Last()})
			require.Len(t, packed.Decode(rest.Within(size(want)-1)), max(1, len(want)-1))
		}
	}
}

// An append to a decoded slice must not change the encoded bytes, which the database and all followers of the feed share.
func TestDecodedSlicesHaveNoSpareCapacity(t *testing.T) {
	for _, r := range packed.Decode(pack(drawn(rand.New(rand.NewPCG(2, 0))), inOne)...) {
		require.Len(t, r.GetEvents(), cap(r.GetEvents()))
		for _, e := range r.GetEvents() {
			for _, b := range [][]byte{r.GetSpanContext(), e.GetKey(), e.GetKv(), e.GetPreviousKv()} {
				require.Len(t, b, cap(b))
			}
		}
	}
}
