package store

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Hash commits everything applied before the call and returns the CRC-32C of all bucket names, keys
// and values, in order. It excludes the consistent index, the term and the checksum, which can differ between nodes
// with the same state, and it covers values in their plain form. As in etcd, the hash depends on the progress of physical compaction. It
// covers Holdfast's own buckets, so it differs from etcd's hash. Hash returns ctx's error, an error
// from Flush, a LostError, or ErrCorrupt.
func (s *Store) Hash(ctx context.Context) (uint32, error) {
	if err := s.Flush(ctx); err != nil {
		return 0, fmt.Errorf("hash: %w", err)
	}
	if err := s.CheckLost(); err != nil {
		return 0, fmt.Errorf("hash: %w", err)
	}
	r, err := s.Reader()
	if err != nil {
		return 0, fmt.Errorf("hash: %w", err)
	}
	defer r.Close() // keeps the file open
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	f := r.v.base.file
	hash := func(tx *bbolt.Tx) error {
		decoder := newDecoder(tx)
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			if isCompressionBucket(string(name)) {
				return nil
			}
			_, _ = sum.Write(name) // cannot fail
			return b.ForEach(func(k, v []byte) (err error) {
				switch {
				case r.v.base.file.ending.Load():
					return ErrClosed
				case string(name) == schema.Meta && (string(k) == schema.MetaConsistentIndex || string(k) == keyTerm):
					return ctx.Err()
				case isSealRow(string(name), k), string(name) == schema.OwnMeta &&
					bytes.HasPrefix(k, []byte(dbformat.RunningHashPrefix)):
					return nil
				case string(name) == schema.Key:
					if v, err = plainRow(decoder, v); err != nil {
						return f.markDamaged(err)
					}
				}
				_, _ = sum.Write(k)
				_, _ = sum.Write(v)
				return nil
			})
		})
	}
	if damage := r.v.base.guard(func() { err = f.db.View(hash) }); damage != nil {
		return 0, damage
	}
	return sum.Sum32(), err
}
