package mvcc

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Revision identifies one change. Main counts the write requests that changed something, and Sub
// counts the changes within a request from 0. As in etcd, a new store is at Main 1 and the first
// change is 2_0.
type Revision struct{ Main, Sub int64 }

// Compare orders revisions by Main, then Sub, and returns -1, 0 or 1.
func (r Revision) Compare(o Revision) int {
	if c := cmp.Compare(r.Main, o.Main); c != 0 {
		return c
	}
	return cmp.Compare(r.Sub, o.Sub)
}

// Less reports whether r comes before o.
func (r Revision) Less(o Revision) bool { return r.Compare(o) < 0 }

// ErrBucketOrder is returned, wrapped, for a corrupt "key" bucket: revisions are out of order or
// missing, or a value is inconsistent with its revision.
var ErrBucketOrder = errors.New("mvcc: revision bucket is damaged")

// ErrBucketKey is returned for bytes that are not a valid key of etcd's "key" bucket.
var ErrBucketKey = errors.New("mvcc: malformed key in the revision bucket")

// AppendBucketKey appends the bytes under which a change is stored in etcd's
// "key" bucket: 17 bytes, and a trailing 't' for a tombstone. Their byte order
// is the order of revisions.
func AppendBucketKey(dst []byte, rev Revision, tombstone bool) []byte {
	return schema.AppendRevision(dst, rev.Main, rev.Sub, tombstone)
}

// ParseBucketKey is the inverse of AppendBucketKey. It returns ErrBucketKey for malformed input.
func ParseBucketKey(b []byte) (rev Revision, tombstone bool, err error) {
	main, sub, tombstone, ok := schema.ParseRevision(b)
	if !ok {
		return Revision{}, false, ErrBucketKey
	}
	return Revision{Main: main, Sub: sub}, tombstone, nil
}

// sequence checks a series of changes for gaps. Above the compact revision, every main revision has changes,
// numbered consecutively from sub revision 0.
type sequence struct{ at Revision }

// sequenceFrom returns a sequence that expects main revision first as its first change.
func sequenceFrom(first int64) sequence { return sequence{Revision{Main: first - 1}} }

// add records the next change. It returns ErrBucketOrder, wrapped, if there is a gap.
func (s *sequence) add(rev Revision) error {
	if rev != (Revision{s.at.Main, s.at.Sub + 1}) && rev != (Revision{Main: s.at.Main + 1}) {
		return fmt.Errorf("%w: %d_%d follows %d_%d", ErrBucketOrder, rev.Main, rev.Sub, s.at.Main, s.at.Sub)
	}
	s.at = rev
	return nil
}

// end returns ErrBucketOrder, wrapped, if the changes added so far end before main revision last.
func (s *sequence) end(last int64) error {
	if s.at.Main < last {
		return fmt.Errorf("%w: revision %d is missing", ErrBucketOrder, s.at.Main+1)
	}
	return nil
}
