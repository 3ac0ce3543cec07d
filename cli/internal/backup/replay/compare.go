package replay

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Comparison is a comparison of a timeline with a snapshot of its source.
type Comparison struct {
	// Snapshot must have reached Revision. If it is compacted beyond, its keys need only follow from the backup's.
	Snapshot *follow.Snapshot
	Revision int64
	// Last is the last segment to read, which must reach Revision. Older is set if it was written before the
	// snapshot was taken.
	Last  segment.Header
	Older bool
	// TempDir needs room for one snapshot.
	TempDir string
}

// CompareSnapshot replays the timeline from its newest snapshot. It returns follow.ErrDiverged if the keys, users
// or roles contradict the source's snapshot, and archive.ErrEmpty if the timeline has no snapshot yet.
func (r *Replayer) CompareSnapshot(ctx context.Context, c Comparison) error {
	compacted := c.Snapshot.CompactRevision > c.Revision
	source, err := readKeyspace(c.Snapshot.File, max(c.Revision, c.Snapshot.CompactRevision))
	if err != nil {
		return err
	}
	if !compacted {
		source.keys = nil // the hash suffices
	}
	base, keys, err := r.newestKeys(ctx, c)
	if err != nil {
		return err
	}
	var auth *follow.Auth
	contradicts := false
	timeline := archive.Timeline{ID: base.Timeline, Snapshots: []archive.Snapshot{base}, Limit: c.Last.Sequence + 1}
	for s, err := range r.Archive.Segments(ctx, timeline, base.Sequence) {
		if err != nil {
			return err
		}
		if s.State != nil {
			auth = s.State.Auth
		}
		contradicts = contradicts || auth.Contradicts(c.Snapshot.Auth)
		for _, record := range s.Records {
			if record.Kind == follow.KindAuth {
				auth, contradicts = record.Auth, contradicts || record.Auth.Contradicts(c.Snapshot.Auth)
			} else if record.Revision > base.Revision && record.Revision <= c.Revision {
				keys.setAll(record.Events)
			}
		}
	}
	switch {
	case compacted && source.relationTo(keys, c.Revision) == contradicting:
		return fmt.Errorf("%w: it has keys from before revision %d that differ from the backup's", follow.ErrDiverged, c.Revision+1)
	case !compacted && keys.hash != source.hash:
		return fmt.Errorf("%w: at revision %d its keys have the hash %016x, and those of the backup %016x", follow.ErrDiverged, c.Revision, source.hash, keys.hash)
	case contradicts, c.Older && c.Snapshot.Auth.Precedes(auth):
		return fmt.Errorf("%w: at auth revision %d it has other users or roles than the backup", follow.ErrDiverged, c.Snapshot.Auth.Revision())
	}
	return nil
}

// newestKeys reads the newest stored snapshot from which the comparison can replay.
func (r *Replayer) newestKeys(ctx context.Context, c Comparison) (base archive.Snapshot, _ *keyspace, _ error) {
	snapshots, err := r.Archive.Snapshots(ctx)
	if err != nil {
		return base, nil, err
	}
	snapshots = slices.DeleteFunc(snapshots, func(s archive.Snapshot) bool {
		return s.Timeline != c.Last.Timeline || s.Revision > c.Revision || s.Sequence > c.Last.Sequence
	})
	if len(snapshots) == 0 {
		return base, nil, archive.ErrEmpty
	}
	file, err := host.CreateScratch(c.TempDir)
	if err != nil {
		return base, nil, err
	}
	defer file.Close()
	base = snapshots[len(snapshots)-1]
	if _, err := r.fetch(ctx, base, file); err != nil {
		return base, nil, err
	}
	keys, err := readKeyspace(file, math.MaxInt64)
	return base, keys, err
}
