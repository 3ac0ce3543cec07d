package export

import (
	"context"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// position describes the end of the segment log in the bucket, where the next segment is appended.
type position struct {
	// header and sum belong to the last segment, and state is the state after it.
	header segment.Header
	sum    segment.Sum
	state  follow.State
	// broken, if set, is why the next segment must begin a timeline. Only the header's Sequence,
	// Timeline and Writer are then used.
	broken segment.Reason
	// own is set if this instance has stored the last segment.
	own bool
	// displaces is set if the last segment is from a standby of the source, whose backup may still be writing.
	displaces bool
	// snapshot is the newest one, which may belong to an earlier timeline.
	snapshot archive.Snapshot
}

// locate reads the end of the log from the bucket.
func (e *Exporter) locate(ctx context.Context) (at position, err error) {
	err = e.retry(ctx, "read the bucket", false, func(ctx context.Context) error {
		newest, last, err := e.Archive.Tail(ctx, 0)
		at = position{snapshot: newest, broken: segment.First}
		if err != nil || last == 0 {
			return err
		}
		at.broken = 0
		if err = e.readTail(ctx, last, &at); archive.IsFault(err) {
			e.Logger.ErrorContext(ctx, "the end of the backup cannot be read", "error", err)
			at.broken, at.header.Sequence, at.header.Timeline = segment.Damaged, last, max(at.header.Timeline, at.snapshot.Timeline)
			return nil
		}
		return err
	})
	return at, err
}

// readTail fills at by replaying the segments from the latest full copy of the leases and users
// up to segment last.
func (e *Exporter) readTail(ctx context.Context, last uint64, at *position) (err error) {
	if at.header, at.sum, err = e.Archive.Header(ctx, last); err != nil {
		return err
	}
	for s, err := range e.Archive.Segments(ctx, archive.Timeline{ID: at.header.Timeline, Limit: last + 1}, at.header.StateSequence) {
		if err != nil {
			return err
		}
		if s.State != nil {
			at.state = *s.State
		}
		at.state.Generation, at.state.CompactRevision = s.Generation, s.CompactRevision
		for _, record := range s.Records {
			at.state.Apply(record)
		}
	}
	at.state.Index = at.header.Index
	return nil
}
