package export

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

func TestWhichSourceIsAStaleStandby(t *testing.T) {
	const stored = 5
	firstCopyAt := func(revision int64) *migrationv1.State {
		return &migrationv1.State{Claim: &migrationv1.Claim{SnapshotRevision: revision}}
	}
	for _, c := range []struct {
		name     string
		imported *migrationv1.State
		revision int64
		stale    bool
	}{
		{"a restored primary", nil, stored - 1, false},
		{"behind", firstCopyAt(2), stored - 1, true},
		{"up to date", firstCopyAt(2), stored, false},
		{"ahead, but in its first copy", firstCopyAt(stored + 2), stored + 1, true},
		{"at the end of its first copy", firstCopyAt(stored + 2), stored + 2, false},
	} {
		head := &fakeHead{imported: c.imported}
		head.revision.Store(c.revision)
		stale, err := newPassive(t, head).staleStandby(t.Context(), stored)
		require.NoError(t, err, c.name)
		require.Equal(t, c.stale, stale, c.name)
	}
}

// The primary's backup has read segment 1, and the standby's has stored two more during the download of a snapshot.
func TestATimelineBeginsAfterTheStandbysLastSegment(t *testing.T) {
	primary := follow.Identity{ClusterID: 1}
	for name, last := range map[string]follow.Identity{"a standby": primary, "promoted meanwhile": {}} {
		t.Run(name, func(t *testing.T) {
			e := newPassive(t, &fakeHead{}).Exporter
			for i, copyOf := range []follow.Identity{primary, primary, last} {
				header := segment.Header{Sequence: uint64(i + 1), Timeline: uint32(i + 1), ClusterID: 2}
				header.StateSequence, header.Reason = header.Sequence, segment.Diverged
				header.AfterRevision, header.LastRevision = 1, 1
				stored := &segment.Segment{Header: header, State: &follow.State{Auth: &follow.Auth{}}, CopyOf: copyOf}
				data, err := stored.Encode(nil)
				require.NoError(t, err)
				require.NoError(t, e.Archive.Append(t.Context(), header.Sequence, data))
			}
			at := position{header: segment.Header{Sequence: 1, Timeline: 1}, broken: segment.Diverged, displaces: true}
			log := &segmentLog{Exporter: e, at: at}
			snapshot := &follow.Snapshot{ClusterID: 1, Revision: 1, Auth: &follow.Auth{}}

			err := log.begin(t.Context(), snapshot, follow.Import{})
			if last != primary {
				require.ErrorIs(t, err, archive.ErrTaken)
				return
			}
			require.NoError(t, err)
			begun, err := e.Archive.Segment(t.Context(), 4)
			require.NoError(t, err)
			require.EqualValues(t, 4, begun.Timeline)
			require.Zero(t, begun.CopyOf)
		})
	}
}
