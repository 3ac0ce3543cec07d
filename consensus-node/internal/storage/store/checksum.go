package store

import (
	"bytes"
	"hash/crc32"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum holds sums of the CRCs of all rows. bbolt stores no checksums, so this is the only way to notice
// changed bytes inside a value.
//
// A commit adds the rows that it writes, and subtracts those that it replaces or deletes as it finds them in the
// file. A row that was damaged in between leaves a difference, so neither a compaction nor a later write can hide
// the damage.
type checksum struct {
	Revisions revisionSum
	Meta      uint64 // of BucketMeta
	Others    uint64 // of all other buckets, without the row that stores the checksum
}

// revisionSum is the checksum of the revision bucket. Its layout is part of the index file's.
type revisionSum struct {
	Rows uint64 // of keys and values
	Keys uint64 // of the keys alone, which identifies the set of revisions
}

func revisionChecksum(key, value []byte) revisionSum {
	ofKey := crc32.Checksum(key, castagnoli)
	return revisionSum{Rows: uint64(crc32.Update(ofKey, castagnoli, value)), Keys: uint64(ofKey)}
}

func (c *revisionSum) add(key, value []byte) {
	row := revisionChecksum(key, value)
	c.Rows, c.Keys = c.Rows+row.Rows, c.Keys+row.Keys
}

func (c *revisionSum) remove(key, value []byte) {
	row := revisionChecksum(key, value)
	c.Rows, c.Keys = c.Rows-row.Rows, c.Keys-row.Keys
}

// rowChecksum returns the CRC of a row outside the revision bucket.
func rowChecksum(bucket string, key, value []byte) uint64 {
	crc := crc32.Update(uint32(len(key)), castagnoli, nocopy.Bytes(bucket)) // the length separates key and value
	return uint64(crc32.Update(crc32.Update(crc, castagnoli, key), castagnoli, value))
}

// sumOf returns the sum that covers a bucket other than BucketKey.
func (c *checksum) sumOf(bucket string) *uint64 {
	if bucket == schema.Meta {
		return &c.Meta
	}
	return &c.Others
}

func (c *checksum) add(bucket string, key, value []byte) {
	switch {
	case bucket == schema.Key:
		c.Revisions.add(key, value)
	case !isSealRow(bucket, key):
		*c.sumOf(bucket) += rowChecksum(bucket, key, value)
	}
}

// write applies a row outside the revision bucket to the bucket of cursor, and updates c.
func (c *checksum) write(cursor *bbolt.Cursor, r *Row) error {
	key, value := cursor.Seek(r.Key)
	exists := bytes.Equal(key, r.Key)
	if exists {
		*c.sumOf(r.Bucket) -= rowChecksum(r.Bucket, key, value)
	}
	switch {
	case !r.Delete:
		c.add(r.Bucket, r.Key, r.Value)
		return cursor.Bucket().Put(r.Key, r.Value)
	case exists:
		return cursor.Delete()
	}
	return nil
}
