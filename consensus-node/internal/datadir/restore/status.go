package restore

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"os"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Status summarizes a snapshot file. Its fields are named and computed as in etcdutl.
type Status struct {
	// Hash is a CRC-32C over every bucket's name, keys and values.
	Hash     uint32 `json:"hash"`
	Revision int64  `json:"revision"`
	TotalKey int    `json:"totalKey"`
	// TotalSize is the database size in bytes.
	TotalSize int64 `json:"totalSize"`
	// Version is etcd's storage version, or empty before 3.6.
	Version string `json:"version"`
}

// ReadStatus reads the whole file, verifies its trailing hash if it has one, and returns its
// Status. It refuses content that Run would refuse. Errors are of kind Config.
func ReadStatus(path string) (Status, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Status{}, unreadable(path, err)
	}
	source, err := open(path, !hasHash(info.Size()))
	if err != nil {
		return Status{}, err
	}
	defer func() { _ = source.Close() }() // read-only
	var s Status
	if s.TotalSize, err = source.Size(); err != nil {
		return Status{}, unreadable(path, err)
	}
	version, err := source.Get(schema.Meta, storageVersionKey)
	if err != nil {
		return Status{}, unreadable(path, err)
	}
	s.Version = string(version)
	if err := cmp.Or(checkRows(source), s.sum(source)); err != nil {
		return Status{}, unreadable(path, err)
	}
	return s, nil
}

// checkRows returns store.ErrUnreadable if a value, lease, user or role cannot be restored.
func checkRows(source *store.Foreign) error {
	if _, err := source.CheckValues(); err != nil {
		return err
	}
	leaseErr := source.Rows(schema.Lease, func(key, value []byte) error {
		_, err := lease.ParseRow(key, value)
		return err
	})
	_, authErr := auth.Restore(func(bucket string, fn func(key, value []byte) error) error {
		if strings.HasPrefix(bucket, store.OwnPrefix) { // a restore drops these
			return nil
		}
		return source.Rows(bucket, fn)
	})
	if err := cmp.Or(leaseErr, authErr); err != nil {
		return fmt.Errorf("%w (%w)", store.ErrUnreadable, err)
	}
	return nil
}

// sum computes Hash, Revision and TotalKey from all rows. The hash includes the names of empty
// buckets.
func (s *Status) sum(source *store.Foreign) error {
	hash, census := crc32.New(crc32.MakeTable(crc32.Castagnoli)), store.NewCensus()
	err := source.ForEach(func(bucket string) error {
		_, err := hash.Write([]byte(bucket))
		return err
	}, func(bucket string, key, value []byte) error {
		_, _ = hash.Write(key) // cannot fail
		_, _ = hash.Write(value)
		if bucket != schema.Key {
			return nil
		}
		return census.Add(key, value)
	})
	s.Hash, s.Revision, s.TotalKey = hash.Sum32(), census.Revision(), census.Keys()
	if census.Keyless() { // etcdutl counts the empty key
		s.TotalKey++
	}
	return err
}
