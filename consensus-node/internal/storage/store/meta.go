package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Meta is a database's metadata.
type Meta struct {
	// Index and Term identify the last stored entry. They are 0 if there is none.
	Index, Term uint64
	// ConfState is the configuration as of Index, or nil if no entry has set one.
	ConfState *raftpb.ConfState
	// ScheduledCompact and FinishedCompact are compaction revisions, or -1 for none. On restart,
	// the higher one is the compact revision.
	ScheduledCompact, FinishedCompact int64
	// StorageVersion is etcd's schema version.
	StorageVersion string
}

// CompactRevision returns the revision of the latest recorded compaction, or -1 if there is none.
func (m Meta) CompactRevision() int64 { return max(m.ScheduledCompact, m.FinishedCompact) }

// ReadMeta returns the metadata of the database at path without modifying it. Its errors are those
// of Open.
func ReadMeta(path string) (meta Meta, err error) {
	err = peek(path, func(tx *bbolt.Tx) (err error) {
		meta, err = readMeta(tx)
		return err
	})
	return meta, err
}

// ReadRows is like Store.ForEach for the database at path, which it does not modify. Its errors are
// those of Open and fn.
func ReadRows(path, bucket string, fn func(key, value []byte) error) error {
	return peek(path, func(tx *bbolt.Tx) error { return forEachIn(tx, bucket, fn) })
}

// forEachIn calls fn for each row of a bucket, until fn returns an error. A missing bucket has no rows.
func forEachIn(tx *bbolt.Tx, bucket string, fn func(key, value []byte) error) error {
	if b := tx.Bucket([]byte(bucket)); b != nil {
		return b.ForEach(fn)
	}
	return nil
}

func peek(path string, fn func(tx *bbolt.Tx) error) error {
	return inspect(path, Options{}.withDefaults(), nil, fn)
}

// readMeta reads the meta bucket within the transaction.
func readMeta(tx *bbolt.Tx) (m Meta, err error) {
	b := tx.Bucket([]byte(schema.Meta))
	number := func(key string) uint64 {
		v := b.Get([]byte(key))
		switch {
		case v == nil:
			return 0
		case len(v) != 8:
			err = errors.Join(err, fmt.Errorf("%w (%s has %d bytes)", ErrCorrupt, key, len(v)))
			return 0
		}
		return binary.BigEndian.Uint64(v)
	}
	compaction := func(key string) int64 {
		v := b.Get([]byte(key))
		if v == nil {
			return -1
		}
		rev, _, parseErr := mvcc.ParseBucketKey(v)
		if parseErr != nil {
			err = errors.Join(err, fmt.Errorf("%w (%s is %x)", ErrCorrupt, key, v))
		}
		return rev.Main
	}
	m = Meta{
		Index: number(schema.MetaConsistentIndex), Term: number(keyTerm),
		ScheduledCompact: compaction(schema.MetaScheduledCompact),
		FinishedCompact:  compaction(schema.MetaFinishedCompact),
		StorageVersion:   string(b.Get([]byte(keyStorageVersion))),
	}
	conf, confErr := parseConfState(b.Get([]byte(keyConfState)))
	if confErr != nil {
		err = errors.Join(err, fmt.Errorf("%w (%w)", ErrCorrupt, confErr))
	}
	m.ConfState = conf
	return m, err
}

// Meta returns the metadata as of the last commit.
func (s *Store) Meta() (Meta, error) {
	r, err := s.Reader()
	if err != nil {
		return Meta{}, err
	}
	defer r.Close()
	meta := r.v.base.meta
	meta.ConfState = proto.CloneOf(meta.ConfState)
	return meta, nil
}

// ForEach calls fn for each committed row of a bucket in key order. It does not see uncommitted
// rows, so use it only before the first Apply or right after Install. A missing bucket has no rows.
// Keys and values are valid only during the call. An error from fn stops the iteration and is
// returned wrapped in ErrCorrupt.
func (s *Store) ForEach(bucket string, fn func(key, value []byte) error) error {
	r, err := s.Reader()
	if err != nil {
		return err
	}
	defer r.Close() // keeps the file open
	return r.v.base.file.db.View(func(tx *bbolt.Tx) error {
		return forEachIn(tx, bucket, func(key, value []byte) error {
			if err := fn(key, value); err != nil {
				return r.v.base.damaged(bucket, key, err)
			}
			return nil
		})
	})
}
