package store

import (
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// ReadRevision returns the revision of the key space in the database at path, without modifying it. Its errors are
// those of Open.
func ReadRevision(path string) (revision int64, err error) {
	err = peek(path, readRevision(&revision))
	return revision, err
}

// Revision returns the revision of the key space. The database must have the key and meta buckets.
func (f *Foreign) Revision() (revision int64, err error) {
	err = f.view(readRevision(&revision))
	return revision, err
}

func readRevision(revision *int64) func(*bbolt.Tx) error {
	return func(tx *bbolt.Tx) error {
		meta, err := readMeta(tx)
		last, _ := tx.Bucket([]byte(schema.Key)).Cursor().Last()
		rev, _, _ := mvcc.ParseBucketKey(last) // zero if there is no change
		*revision = max(1, rev.Main, meta.CompactRevision())
		return err
	}
}
