package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// newSuffix is the suffix of a database file being created. A file left by a crash is overwritten.
const newSuffix = ".new"

// createFile creates an empty database under a temporary name and renames it when complete, so that
// a crash cannot leave a partial database at path.
func createFile(path string, opts Options) (f *file, err error) {
	temp := path + newSuffix
	if err := removeStale(temp); err != nil {
		return nil, err
	}
	f, err = openChecked(temp, 0, opts)
	if err != nil {
		return nil, err
	}
	f.path = path
	defer func() {
		if err != nil {
			f.release()
			err = errors.Join(fmt.Errorf("create database %s: %w", path, err), removeStale(temp))
			f = nil
		}
	}()
	if err := f.db.Update(initialize); err != nil {
		return f, err
	}
	f.opened.seal = initialSeal()
	f.verified.Store(new(time.Now()))
	if err := os.Rename(temp, path); err != nil {
		return f, err
	}
	return f, syncDir(path)
}

func initialize(tx *bbolt.Tx) error {
	for _, name := range append(etcdBuckets(), schema.OwnMeta) {
		if _, err := tx.CreateBucket([]byte(name)); err != nil {
			return fmt.Errorf("bucket %s: %w", name, err)
		}
	}
	return errors.Join(writeRows(tx, initialRows(), &checksum{}), initialSeal().write(tx))
}

func initialRows() []Row {
	return []Row{
		{Bucket: schema.Meta, Key: []byte(keyStorageVersion), Value: []byte(storageVersion)},
		{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: feature.Base.Row()},
	}
}

// initialSeal returns the seal of a database after initialize.
func initialSeal() (s seal) {
	for _, r := range initialRows() {
		s.add(r.Bucket, r.Key, r.Value)
	}
	return s
}

func removeStale(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
