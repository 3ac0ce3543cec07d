package store

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// This file checks a database while it is in use. It works with three types: a base is a read transaction on the
// committed data, a seal is the checksum that each commit stores, and an audit recomputes that checksum from the rows.

// Rows calls fn for each row of a bucket in key order. A missing bucket has no rows. The key and
// value are valid only during the call.
type Rows func(bucket string, fn func(key, value []byte) error) error

// RowCheck decodes the buckets that the store does not interpret and returns an error if a row is
// malformed.
type RowCheck func(Rows) error

// Damage returns the damage that was found in the current database file, or nil. The error wraps
// ErrCorrupt. It is cleared when the file is replaced or passes a later verification.
//
// While there is damage, Readers return it instead of any committed key-value, because the checksum does not say which
// one has changed.
func (s *Store) Damage() error { return s.currentFile().knownDamage() }

// Verified returns when the last complete check of the database ended without finding damage. It is zero from an Open
// that skipped the revision bucket until the first such check.
func (s *Store) Verified() time.Time {
	if at := s.currentFile().verified.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

func (s *Store) currentFile() *file { return s.base.Load().file }

func (f *file) knownDamage() error {
	if err := f.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// Verify reads every page and row of the snapshot from the file. It checks that a node could start
// from them, and that they match the checksum. It may run concurrently with WriteTo, but not with Close.
//
// It returns ctx's error, ErrClosed, or an error that wraps ErrCorrupt, which Store.Damage reports
// from then on.
func (i *DBSnapshot) Verify(ctx context.Context) error {
	if i.closed.Load() {
		return ErrClosed
	}
	f := i.base.file
	known := f.damage.Load()
	if known != nil && errors.Is(*known, errChangedBefore) {
		return *known // the checksum was computed from the already changed bytes, so it would match
	}
	file := boltfile.Interruptible{ReaderAt: f.handle, Stopped: func() error {
		if f.ending.Load() {
			return ErrClosed
		}
		return ctx.Err()
	}}
	a, err := verify(file, i.base.tx, i.checkRows)
	if err == nil {
		err = i.base.compare(a)
	}
	if err == nil {
		f.damage.CompareAndSwap(known, nil) // keep damage that was found meanwhile
		f.verified.Store(new(time.Now()))
		return nil
	}
	if stopped := file.Stopped(); stopped != nil {
		return stopped
	}
	return f.markDamaged(err)
}

// compare returns errChanged if the rows on disk, which a has read, do not match the recorded checksum.
func (b *base) compare(a *audit) error {
	if b.sealed || a.malformed {
		if err := a.check(writerStore, false); err != nil {
			return err
		}
	}
	return a.found.Sum.compare(b.seal.Sum)
}

// verifyCurrent commits everything applied so far and checks the database with DBSnapshot.Verify.
func (s *Store) verifyCurrent(ctx context.Context) error {
	dbSnapshot, err := s.DBSnapshot(ctx)
	if err != nil {
		return err
	}
	dbSnapshot.observe = nil // keep this internal use out of the snapshot metric
	defer dbSnapshot.Close()
	return dbSnapshot.Verify(ctx)
}

// VerifyIfSmall checks the committed state of a database below Options.LargeBytes, with the errors of
// DBSnapshot.Verify. Concurrent calls share a check.
func (s *Store) VerifyIfSmall(ctx context.Context) error {
	if s.Size() >= s.opts.LargeBytes {
		return nil
	}
	asked := time.Now()
	s.verifying.Lock()
	defer s.verifying.Unlock()
	if err := s.Damage(); err != nil || s.Verified().After(asked) {
		return err
	}
	r, err := s.Reader()
	if err != nil {
		return err
	}
	defer r.Close()
	return (&DBSnapshot{base: r.v.base}).Verify(ctx)
}

// VerifyFile checks that a node could start from the database at path and that it matches its
// checksum, without changing the file, and returns its metadata. checkRows may be nil. Its errors are those of Open.
func VerifyFile(path string, checkRows RowCheck) (meta Meta, err error) {
	file, err := os.Open(path)
	if err != nil {
		return Meta{}, err
	}
	defer file.Close()
	err = inspect(path, Options{}.withDefaults(), func(tx *bbolt.Tx) error {
		a, err := verify(file, tx, checkRows)
		if err != nil {
			return err
		}
		return a.check(lastWriterOf(tx), false)
	}, nil)
	if err != nil {
		return Meta{}, err
	}
	return ReadMeta(path)
}

// verify checks the pages and rows that tx sees. It reads them from file and not through the memory
// map, so that damage is an error and never a panic.
func verify(file io.ReaderAt, tx *bbolt.Tx, checkRows RowCheck) (*audit, error) {
	a, rows := newAudit(file, tx), newRowDecoder()
	_, err := boltfile.Check(file, tx, func(bucket string, key, value []byte) error {
		a.add(bucket, key, value)
		if bucket == schema.Meta && string(key) == keyConfState {
			_, err := parseConfState(value)
			return err
		}
		if bucket != schema.Key {
			return nil
		}
		_, _, err := rows.decode(key, value)
		return err
	})
	if err != nil || checkRows == nil {
		return a, err
	}
	return a, checkRows(func(bucket string, fn func(key, value []byte) error) error {
		return boltfile.VisitBucket(file, tx, bucket, fn)
	})
}

// damaged records that a row is corrupt and returns an error that names its page and the cause.
func (b *base) damaged(bucket string, key []byte, cause error) error {
	return b.file.markDamaged(boltfile.RowError(b.file.handle, b.tx, bucket, key, cause))
}

// markDamaged records cause for Store.Damage and returns it as an ErrCorrupt.
func (f *file) markDamaged(cause error) error {
	err := damaged(f.path, withAcceptHint(f.path, cause))
	f.damage.Store(&err)
	f.onDamage()
	return err
}
