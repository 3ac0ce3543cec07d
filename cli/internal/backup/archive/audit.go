package archive

import (
	"context"
	"errors"
	"io/fs"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
)

// auditPage is the most segments that one call of Audit.Continue lists. S3 returns as many for one request.
const auditPage = 1000

// Audit goes round the objects that the replay of a snapshot needs, a page at a time. The zero value is ready.
type Audit struct {
	// snapshot is the name of the last snapshot that was shown to be readable.
	snapshot string
	// next is the number of the segment to look for next.
	next uint64
}

// Continue returns the name of a missing object, or "". It lists the snapshot, and the next page of its segments up to
// number last. For a new snapshot it also tries each kind of read that a restore makes. After an error, the next call
// continues from the segment that this one has reached.
func (u *Audit) Continue(ctx context.Context, a *Archive, s Snapshot, last uint64) (missing string, _ error) {
	if exists, err := bucket.Lists(ctx, a.Bucket, s.Name()); err != nil {
		return "", err
	} else if !exists {
		return s.Name(), nil
	}
	if u.snapshot != s.Name() {
		if err := a.tryReads(ctx, s.Name(), SegmentName(last), SegmentName(0)); err != nil {
			return "", err
		}
		u.snapshot, u.next = s.Name(), s.Sequence
	}
	end := min(last+1, u.next+auditPage)
	for sequence, err := range a.sequences(ctx, u.next) {
		if err != nil {
			return "", err
		}
		if sequence != u.next {
			break
		}
		if u.next++; u.next == end {
			if end > last { // the next round covers the segments that are added meanwhile
				u.next = s.Sequence
			}
			return "", nil
		}
	}
	return SegmentName(u.next), nil
}

// tryReads returns an error unless each object can be opened or is known not to exist, as the segment after the last
// must be for a restore to end. No segment has the number 0.
func (a *Archive) tryReads(ctx context.Context, names ...string) error {
	for _, name := range names {
		object, err := a.Bucket.Open(ctx, name)
		if err == nil {
			err = object.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
