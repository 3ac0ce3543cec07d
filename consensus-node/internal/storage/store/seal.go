package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// sealKey is the row of markerBucket that holds the seal: its fields in big-endian order, then their CRC-32C.
const sealKey = "checksum"

func isSealRow(bucket string, key []byte) bool {
	return bucket == schema.OwnMeta && string(key) == sealKey
}

// seal is the stored checksum, with the position at which it was written. Every transaction of this package writes
// one, and sets the bbolt sequence number of markerBucket to its own ID. Other programs do neither; see "Checksum"
// in the package comment.
type seal struct {
	Sum      checksum
	Index    uint64 // the consistent index
	Revision int64  // no stored change has a higher main revision
}

// write stores s in tx, whose content it must describe.
func (s seal) write(tx *bbolt.Tx) error {
	row, err := binary.Append(nil, binary.BigEndian, s)
	if err != nil {
		return err
	}
	row = binary.BigEndian.AppendUint32(row, crc32.Checksum(row, castagnoli))
	marker := tx.Bucket([]byte(schema.OwnMeta))
	return errors.Join(marker.Put([]byte(sealKey), row), marker.SetSequence(uint64(tx.ID())))
}

// add records a new row in s.
func (s *seal) add(bucket string, key, value []byte) {
	s.Sum.add(bucket, key, value)
	s.advance(bucket, key, value)
}

// advance updates the position of s for a new row.
func (s *seal) advance(bucket string, key, value []byte) {
	if bucket == schema.Key {
		rev, _, _ := mvcc.ParseBucketKey(key) // loading the database reports a malformed key
		s.Revision = max(s.Revision, rev.Main)
	} else if bucket == schema.Meta && string(key) == schema.MetaConsistentIndex && len(value) == binary.Size(s.Index) {
		s.Index = binary.BigEndian.Uint64(value)
	}
}

// lastWriter says which program wrote a database last.
type lastWriter int

const (
	writerStore   lastWriter = iota // this package
	writerInPlace                   // another program has committed to the file
	writerCopy                      // another program has copied the rows into a new file, or there never was a seal
)

// lastWriterOf reads through the memory map, so the pages of tx must have been checked.
func lastWriterOf(tx *bbolt.Tx) lastWriter {
	marker := tx.Bucket([]byte(schema.OwnMeta))
	switch {
	case marker == nil || marker.Sequence() == 0:
		return writerCopy
	case marker.Sequence() == uint64(tx.ID()):
		return writerStore
	}
	return writerInPlace
}

// errChanged means that well-formed pages and rows differ from what was written.
var errChanged = errors.New("stored data has changed on disk since it was written")

// audit compares the rows of a database with its seal.
type audit struct {
	stored    *seal // nil if it is missing or malformed
	malformed bool
	// found describes the rows passed to add, and covered those of their revisions that stored describes.
	found   seal
	covered revisionSum
}

// newAudit reads the seal. It ignores damaged pages, which the caller finds when it reads the rows.
func newAudit(file io.ReaderAt, tx *bbolt.Tx) *audit {
	a := &audit{}
	_ = boltfile.VisitBucket(file, tx, schema.OwnMeta, func(key, value []byte) error {
		if string(key) != sealKey {
			return nil
		}
		var s seal
		n, err := binary.Decode(value, binary.BigEndian, &s)
		a.malformed = err != nil || len(value) != n+crc32.Size || binary.BigEndian.Uint32(value[n:]) != crc32.Checksum(value[:n], castagnoli)
		if !a.malformed {
			a.stored = &s
		}
		return nil
	})
	return a
}

// add records a row. Revisions must come in order.
func (a *audit) add(bucket string, key, value []byte) {
	a.found.add(bucket, key, value)
	if bucket == schema.Key && a.stored != nil && a.found.Revision <= a.stored.Revision {
		a.covered = a.found.Sum.Revisions
	}
}

// check returns errChanged if the rows differ from the seal in a way that writer cannot explain. A saved snapshot may
// come from a backup restore, which replaces leases and users and keeps the index.
func (a *audit) check(writer lastWriter, saved bool) error {
	switch stored := a.stored; {
	case a.malformed, stored == nil && writer == writerStore:
		return fmt.Errorf("%w: the checksum itself", errChanged)
	case stored == nil:
		return nil
	case writer == writerStore:
		return a.found.Sum.compare(stored.Sum)
	case writer == writerInPlace && a.found.Index == stored.Index:
		return nil // a tool has written to the file, and may have changed any row
	}
	// A member or a copy changes no stored revision, and outside BucketMeta no row without a new index.
	explained := a.found.Sum
	if a.covered.Keys == a.stored.Sum.Revisions.Keys {
		explained.Revisions.Rows += a.stored.Sum.Revisions.Rows - a.covered.Rows
	}
	if a.found.Index == a.stored.Index && !saved {
		explained.Others = a.stored.Sum.Others
	}
	return a.found.Sum.compare(explained)
}

// edited reports whether another program has changed keys, leases, users or members, and not by applying entries.
func (a *audit) edited(writer lastWriter) bool {
	if a.stored == nil {
		return writer == writerInPlace // it has deleted the seal
	}
	return writer != writerStore && a.found.Index == a.stored.Index &&
		(a.found.Sum.Revisions != a.stored.Sum.Revisions || a.found.Sum.Others != a.stored.Sum.Others)
}

// compare returns errChanged, with the kind of data, if c differs from want.
func (c *checksum) compare(want checksum) error {
	switch {
	case c.Revisions != want.Revisions:
		return fmt.Errorf("%w: keys or values", errChanged)
	case *c != want:
		return fmt.Errorf("%w: leases, users, roles, members or metadata", errChanged)
	}
	return nil
}
