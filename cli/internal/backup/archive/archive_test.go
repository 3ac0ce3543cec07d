package archive

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// first makes the log cross from one directory into the next.
const first = segmentsPerDir - 4

// newArchive returns ten segments. Number first+i has revision 2+i and second i. The even ones have a
// state, and those with i = 0, 4 and 8 a snapshot.
func newArchive(t *testing.T) *Archive {
	t.Helper()
	b, err := bucket.Open(t.TempDir(), os.Getenv)
	require.NoError(t, err)
	a := &Archive{Bucket: b}
	var previous segment.Sum
	for i := range int64(10) {
		s := &segment.Segment{
			Sequence: uint64(first + i), StateSequence: uint64(first + i - i%2), Timeline: 1, Reason: segment.First,
			AfterRevision: 1 + i, LastRevision: 2 + i, Time: i * 1e9, Previous: previous,
			Records: []follow.Record{{Kind: follow.KindRevision, Time: time.Unix(i, 0), Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("k")}}}}},
		}
		if i%2 == 0 {
			s.State = &follow.State{Auth: &follow.Auth{}}
		}
		data, err := s.Encode(nil)
		require.NoError(t, err)
		require.NoError(t, a.Append(t.Context(), s.Sequence, data))
		require.NoError(t, a.Append(t.Context(), s.Sequence, data), "a repetition is no conflict")
		if previous = segment.SumOf(data); i%4 == 0 {
			require.NoError(t, b.Create(t.Context(), Snapshot{Sequence: s.Sequence, Timeline: 1, Revision: s.LastRevision, Time: time.Unix(i, 0)}.Name(), nil))
		}
	}
	require.NoError(t, b.Create(t.Context(), "segments/00000000/notes.txt", nil))
	return a
}

func timelineOf(t *testing.T, a *Archive) Timeline {
	t.Helper()
	timelines, err := a.Timelines(t.Context())
	require.NoError(t, err)
	require.Len(t, timelines, 1)
	return timelines[0]
}

func TestSecondWriterLoses(t *testing.T) {
	require.ErrorIs(t, newArchive(t).Append(t.Context(), first+9, []byte("other")), ErrTaken)
}

func TestPruneKeepsEveryLaterRestorePoint(t *testing.T) {
	for cutoff, kept := range map[int64]uint64{-1: 0, 0: 0, 3: 0, 4: 4, 7: 4, 8: 8, 1000: 8} {
		a := newArchive(t)
		deleted, err := a.Prune(t.Context(), time.Unix(cutoff, 0))
		require.NoError(t, err)
		require.EqualValues(t, kept+kept/4, deleted, "cutoff %d", cutoff)
		timeline, next := timelineOf(t, a), first+kept
		require.Equal(t, next, timeline.Snapshots[0].Sequence)
		for s, err := range a.Segments(t.Context(), timeline, next) {
			require.NoError(t, err)
			require.Equal(t, next, s.Sequence)
			next++
		}
		require.EqualValues(t, first+10, next)
		_, err = bucket.Read(t.Context(), a.Bucket, "segments/00000000/notes.txt")
		require.NoError(t, err, "other objects stay")
	}
}

func TestRangesAroundAMissingSegment(t *testing.T) {
	for missing, want := range map[uint64][][2]int64{
		0: {{2, 2}, {6, 11}}, 2: {{2, 3}, {6, 11}}, 4: {{2, 5}, {6, 6}, {10, 11}}, 5: {{2, 6}, {10, 11}}, 8: {{2, 9}, {10, 10}},
	} {
		a := newArchive(t)
		require.NoError(t, a.Bucket.Delete(t.Context(), SegmentName(first+missing)))
		ranges, err := a.Ranges(t.Context(), timelineOf(t, a))
		require.NoError(t, err)
		var got [][2]int64
		for _, r := range ranges {
			got = append(got, [2]int64{r.FirstRevision, r.LastRevision})
		}
		require.Equal(t, want, got, "without segment %d", missing)
		require.Equal(t, &Fault{SegmentName(first + missing), ErrMissing}, ranges[0].Fault)
	}
}
