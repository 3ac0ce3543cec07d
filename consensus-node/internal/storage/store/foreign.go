package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// ErrUnreadable is wrapped by errors for a file that is not an intact database.
var ErrUnreadable = errors.New("the file is not a database, or is damaged")

// Foreign is a read-only database in etcd's schema: one written by etcd, or a saved Holdfast
// snapshot. Data after its pages, such as a snapshot's hash, is ignored. It is not safe for
// concurrent use.
type Foreign struct {
	path string
	db   *bbolt.DB
}

// OpenForeign opens the database at path, which must not be open for writing, and checks its pages and
// its checksum, if it has one.
// The caller must close it. It returns ErrUnreadable, ErrInUse or an os error on failure.
func OpenForeign(path string) (f *Foreign, err error) {
	defer recoverUnreadable(path, &err)()
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s: not a regular file: %w", path, fs.ErrInvalid)
	case info.Size() == 0: // bbolt would treat it as a new database
		return nil, fmt.Errorf("%s: %w (it is empty)", path, ErrUnreadable)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: DefaultLockTimeout})
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, err
	case errors.Is(err, berrors.ErrTimeout):
		return nil, fmt.Errorf("%s: %w", path, ErrInUse)
	case err != nil:
		return nil, fmt.Errorf("%s: %w (%w)", path, ErrUnreadable, err)
	}
	f = &Foreign{path: path, db: db}
	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > info.Size() {
			return fmt.Errorf("%s: %w (truncated to %d bytes of %d)", path, ErrUnreadable, info.Size(), tx.Size())
		}
		if err := checkSaved(path, tx); err != nil {
			return fmt.Errorf("%s: %w (%w)", path, ErrUnreadable, err)
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return f, nil
}

// checkSaved checks the pages and the checksum of the database at path. It bypasses the memory map, so that an
// unreadable page is an error instead of a memory fault.
func checkSaved(path string, tx *bbolt.Tx) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	a := newAudit(file, tx)
	_, err = boltfile.Check(file, tx, func(bucket string, key, value []byte) error {
		a.add(bucket, key, value)
		return nil
	})
	if err != nil {
		return err
	}
	return withAcceptHint(path, applyMarkers(path, a.check(lastWriterOf(tx), true)))
}

// Close closes the file.
func (f *Foreign) Close() error { return f.db.Close() }

// Size returns the total size of the database's pages in bytes.
func (f *Foreign) Size() (size int64, err error) {
	err = f.view(func(tx *bbolt.Tx) error { size = tx.Size(); return nil })
	return size, err
}

// Get returns a copy of a row's value, or nil if the row does not exist.
func (f *Foreign) Get(bucket, key string) (value []byte, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		if b := tx.Bucket([]byte(bucket)); b != nil {
			value = append(value, b.Get([]byte(key))...)
		}
		return nil
	})
	return value, err
}

// ForEach calls begin for each bucket in name order, and row for each of its rows in key order. The
// key and value are valid only during the call. ForEach stops at the first error and returns it.
func (f *Foreign) ForEach(begin func(bucket string) error, row func(bucket string, key, value []byte) error) error {
	return f.view(func(tx *bbolt.Tx) error { return forEachRow(tx, begin, row) })
}

// Rows calls fn for each row of a bucket in key order, until fn returns an error. A missing bucket
// has no rows. The key and value are valid only during the call.
func (f *Foreign) Rows(bucket string, fn func(key, value []byte) error) error {
	return f.view(func(tx *bbolt.Tx) error { return forEachIn(tx, bucket, fn) })
}

// CheckValues expands every value of the revision bucket, which must exist. It returns the lost ones if the operator has
// accepted the file as it is (Accepts), and otherwise ErrUnreadable with their LostError.
func (f *Foreign) CheckValues() (lost []LostValue, err error) {
	err = f.view(func(tx *bbolt.Tx) (err error) {
		lost, err = f.checkValues(tx)
		return err
	})
	return lost, err
}

func (f *Foreign) checkValues(tx *bbolt.Tx) ([]LostValue, error) {
	lost, err := findLost(tx.Bucket([]byte(schema.Key)), newDecoder(tx), func() error { return nil })
	if len(lost) > 0 && !Accepts(f.path) {
		return nil, fmt.Errorf("%w (%w)", ErrUnreadable, acceptHint(f.path, LostError(lost)))
	}
	return lost, err
}

// Has reports whether the bucket exists.
func (f *Foreign) Has(bucket string) (has bool, err error) {
	err = f.view(func(tx *bbolt.Tx) error { has = tx.Bucket([]byte(bucket)) != nil; return nil })
	return has, err
}

func forEachRow(tx *bbolt.Tx, begin func(bucket string) error, fn func(bucket string, key, value []byte) error) error {
	return tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
		bucket := string(name)
		if err := begin(bucket); err != nil {
			return err
		}
		return scanBucket(tx, bucket, func(key, value []byte) error { return fn(bucket, key, value) })
	})
}

// scanBucket is forEachIn for a bucket that must exist, may be large, and may have been written by another program.
func scanBucket(tx *bbolt.Tx, bucket string, fn func(key, value []byte) error) error {
	b := tx.Bucket([]byte(bucket))
	if b == nil {
		return fmt.Errorf("%w (%q is not a bucket)", ErrUnreadable, bucket)
	}
	// The pages that have been read would otherwise all stay in the resident set.
	const residentBytesMax = 8 << 20
	mapped, residentBytes := &file{db: tx.DB(), mapBytes: int(tx.Size())}, 0
	defer mapped.forgetPages()
	return b.ForEach(func(key, value []byte) error {
		if value == nil {
			return fmt.Errorf("%w (bucket %q in bucket %q)", ErrUnreadable, key, bucket)
		}
		if residentBytes += len(key) + len(value); residentBytes > residentBytesMax {
			mapped.forgetPages()
			residentBytes = 0
		}
		return fn(key, value)
	})
}

func (f *Foreign) view(fn func(tx *bbolt.Tx) error) (err error) {
	defer recoverUnreadable(f.path, &err)()
	return f.db.View(fn)
}
