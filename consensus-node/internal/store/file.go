package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/feature"
)

// file is an open database file. The Store and every base hold a reference;
// the last one to go closes it, which lets go of its lock.
type file struct {
	db *bbolt.DB
	// handle is bbolt's descriptor of the file, for reads that bypass the memory map.
	handle *os.File
	// path is the name that the file has once it is the Store's database.
	path string
	// openedSum is the checksum of the content when the file was opened.
	openedSum checksum
	damage    atomic.Pointer[error] // see Store.Damage
	onDamage  func()
	refs      atomic.Int64
	closed    chan struct{}
	err       error // of the close, once closed is closed
	// mapBytes is the address space that it may grow into.
	mapBytes int
	// ending tells those who go through many rows that the Store waits for them.
	ending atomic.Bool
	order  order
}

// order is who goes through the file in the order of its revisions. What was written at the same time lies side by side, so the system is to read
// what lies around a page that has left its cache. bbolt tells it not to, which is right for all others: each page would cost a wait for the disk.
type order struct {
	mu    sync.Mutex
	going int
	// dropping is for how many commits the one who drops revisions still counts as going; it belongs to the committer.
	dropping int
}

// droppingCommits is after how many commits without a drop a compaction is taken to be over.
const droppingCommits = 100

// goInOrder is called by who begins to, and the function that it gives when that is over.
func (f *file) goInOrder() (done func()) {
	f.goesInOrder(1)
	return func() { f.goesInOrder(-1) }
}

func (f *file) goesInOrder(change int) {
	f.order.mu.Lock()
	defer f.order.mu.Unlock()
	before := f.order.going > 0
	f.order.going += change
	if now := f.order.going > 0; now != before {
		f.readAround(now)
	}
}

// drops takes in whether a commit drops revisions.
func (f *file) drops(some bool) {
	switch {
	case some && f.order.dropping == 0:
		f.goesInOrder(1)
	case !some && f.order.dropping == 1:
		f.goesInOrder(-1)
	}
	if some {
		f.order.dropping = droppingCommits
	} else {
		f.order.dropping = max(0, f.order.dropping-1)
	}
}

// sizeMax is what the file should stay below, see Store.SizeMax.
func (f *file) sizeMax() int64 { return int64(f.mapBytes / 4 * 3) }

func (f *file) acquire() { f.refs.Add(1) }

func (f *file) release() {
	if f.refs.Add(-1) == 0 {
		f.err = f.db.Close()
		close(f.closed)
	}
}

// openFile opens an existing database of ours, or says why it is none. Its
// content stays as it is, and is durable afterwards. Every page is checked first,
// because bbolt panics on a damaged one in a goroutine of its own.
func openFile(path string, opts Options) (*file, error) {
	var sum checksum
	err := inspect(path, opts, func(tx *bbolt.Tx) error {
		return checkPagesOf(path, tx, func(bucket string, key, value []byte) error {
			if bucket == BucketKey {
				sum += rowChecksum(key, value)
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f, err := openChecked(path, info.Size(), opts)
	if err != nil {
		return nil, err
	}
	f.openedSum = sum
	if opts.NoSync {
		return f, nil
	}
	if err := confirmRoots(path, f.db.Info().PageSize); err != nil {
		f.release()
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	return f, nil
}

// confirmRoots makes durable what is seen of the file. A process that ended
// between a root and its sync, or whose sync failed, has left one that may be in
// the system's memory alone: after a power cut the log would begin behind it,
// and pages that the root before it needs would be written over. They are
// written again, since the system may take a page whose sync failed for clean.
func confirmRoots(path string, pageSize int) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	roots := make([]byte, 2*pageSize)
	if _, err = f.ReadAt(roots, 0); err == nil {
		_, err = f.WriteAt(roots, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), syncDir(path))
}

// metaBytes is how long the two pages with the metadata are at least.
const metaBytes = 2 * 4096

// inspect looks at a database through a read-only handle, which touches only
// the pages it is asked for. Opening for writing walks all of them, and beyond
// the end of a file that was cut short that is a fault, not an error.
// check, if not nil, runs before bbolt reads any page; its error is reported as damage.
func inspect(path string, opts Options, check func(*bbolt.Tx) error) (err error) {
	defer recoverDamage(path, &err)()
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s: not a regular file: %w", path, fs.ErrInvalid)
	case info.Size() == 0: // bbolt would make a database of it
		return damaged(path, errors.New("the file is empty"))
	case info.Size() < metaBytes:
		return damaged(path, fmt.Errorf("pages 0 and 1, of which one must be whole: the file has %d bytes", info.Size()))
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: opts.LockTimeout})
	if err != nil {
		return openError(path, err)
	}
	defer db.Close() //nolint:errcheck // nothing was written
	return db.View(func(tx *bbolt.Tx) error {
		if err := checkSize(tx, info.Size()); err != nil {
			return damaged(path, err)
		}
		if check != nil {
			if err := check(tx); err != nil {
				return damaged(path, err)
			}
		}
		return checkMark(path, tx)
	})
}

// checkSize names the first page that a file which was cut short has lost.
func checkSize(tx *bbolt.Tx, size int64) error {
	if tx.Size() <= size {
		return nil
	}
	pageSize := int64(tx.DB().Info().PageSize)
	missing := size / pageSize
	return &PageError{
		Page: uint64(missing), Offset: missing * pageSize, Err: fmt.Errorf("the file ends here, with %d bytes of %d", size, tx.Size()),
	}
}

// checkPagesOf is checkPages of a file that is read beside its memory map: a
// page that the disk cannot read is an error then and no fault.
func checkPagesOf(path string, tx *bbolt.Tx, row func(bucket string, key, value []byte) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return checkPages(file, tx, row)
}

// damaged says what is wrong with the database at path.
func damaged(path string, err error) error { return fmt.Errorf("%s: %w: %w", path, ErrCorrupt, err) }

// checkMark tells our databases from etcd's and from later ones of ours.
func checkMark(path string, tx *bbolt.Tx) error {
	mark := tx.Bucket([]byte(markBucket))
	if mark == nil {
		return fmt.Errorf("%s: %w", path, ErrForeign)
	}
	if _, err := feature.Parse(mark.Get([]byte(markFormat)), feature.Supported); err != nil {
		return fmt.Errorf("%s: %w: %w", path, ErrFormat, err)
	}
	for _, name := range etcdBuckets() {
		if tx.Bucket([]byte(name)) == nil {
			return damaged(path, fmt.Errorf("there is no bucket %q", name))
		}
	}
	if isAuthEnabled(tx.Bucket([]byte(BucketAuth)).Get([]byte(keyAuthEnabled))) {
		return fmt.Errorf("%s: %w: authentication is enabled in it, which this release does not enforce", path, ErrFormat)
	}
	return nil
}

func openChecked(path string, size int64, opts Options) (f *file, err error) {
	defer recoverDamage(path, &err)()
	mapBytes := max(opts.MapBytes, int(2*size))
	var handle *os.File
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		OpenFile: func(name string, flag int, mode fs.FileMode) (_ *os.File, err error) {
			handle, err = os.OpenFile(name, flag, mode)
			return handle, err
		},
		Timeout: opts.LockTimeout,
		NoSync:  opts.NoSync,
		// The freelist is rebuilt at Open instead of written with each commit.
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: mapBytes,
		// A commit that would have to move the map fails instead of waiting for
		// Readers that do not end: see the package comment.
		MaxSize: mapBytes - 1,
	})
	if err != nil {
		return nil, openError(path, err)
	}
	f = &file{db: db, handle: handle, path: path, onDamage: opts.OnDamage, closed: make(chan struct{}), mapBytes: mapBytes}
	f.refs.Store(1)
	return f, nil
}

// recoverDamage turns what bbolt and the memory map do on impossible pages
// into ErrCorrupt.
func recoverDamage(path string, err *error) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		if p := recover(); p != nil {
			*err = damaged(path, fmt.Errorf("%v", p))
		}
	}
}

func openError(path string, err error) error {
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s: %w", path, ErrInUse)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return damaged(path, fmt.Errorf("pages 0 and 1, of which one must be whole: %w", err))
	}
	return fmt.Errorf("open database %s: %w", path, err)
}

// syncFile makes the content of a file durable that somebody else wrote.
func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncDir makes the names in the directory of path durable.
func syncDir(path string) error {
	d, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
