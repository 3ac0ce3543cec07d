package store

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// file is an open database file. The Store and every shared read transaction (base) hold a reference.
// Releasing the last one closes and unlocks the file.
type file struct {
	db *bbolt.DB
	// handle is bbolt's descriptor of the file, for reads that bypass the memory map.
	handle *os.File
	// path is the file's name once it is the Store's database.
	path string
	// opened describes the content when the file was opened.
	opened   survey
	damage   atomic.Pointer[error] // see Store.Damage
	onDamage func()
	lost     atomic.Pointer[[]LostValue] // nil until the values were searched; see Store.Lost
	verified atomic.Pointer[time.Time]   // see Store.Verified
	scrub    scrub                       // guarded by Store.commitMu
	encoder  encoder                     // guarded by Store.commitMu once the file is the Store's
	refs     atomic.Int64
	closed   chan struct{}
	err      error // result of the close; valid once closed is closed
	// mapBytes is the size of the memory map.
	mapBytes int
	// pageBytes is the size of a page. bbolt reads the memory map to report it, which faults if the file was cut.
	pageBytes int
	// ending is set when the Store is closing, to abort long scans.
	ending    atomic.Bool
	readahead readahead
	// findingDamage admits one base.findDamage at a time.
	findingDamage sync.Mutex
}

// sizeMax returns the size that the file should stay below; see Store.SizeMax.
func (f *file) sizeMax() int64 { return int64(f.mapBytes / 4 * 3) }

func (f *file) acquire() { f.refs.Add(1) }

func (f *file) release() {
	refs := f.refs.Add(-1)
	invariants.Check(refs >= 0, "a database file was released too often")
	if refs == 0 {
		f.err = f.db.Close()
		close(f.closed)
	}
}

// openFile opens an existing Holdfast database and makes its content durable without changing that.
// It checks the pages first, because bbolt panics on a corrupt page in a goroutine of its own.
func openFile(path string, opts Options) (*file, error) {
	var found survey
	err := inspect(path, opts, func(tx *bbolt.Tx) (err error) {
		found, err = surveyFile(path, tx, opts)
		return err
	}, nil)
	if err != nil {
		return nil, err
	}
	if found.edited && opts.OnEdited != nil {
		if err := opts.OnEdited(); err != nil {
			return nil, err
		}
	}
	// A file that differs from its checksum gets no transaction, which the next Open would take for another program's.
	if found.used != nil && found.changed == nil {
		if err := prepareFreelist(path, found, opts); err != nil {
			return nil, fmt.Errorf("open database %s: %w", path, err)
		}
		found.used = nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f, err := openChecked(path, info.Size(), opts)
	if err != nil {
		return nil, err
	}
	f.opened = found
	if !opts.NoSync {
		err = boltfile.SyncMeta(path, f.db.Info().PageSize)
	}
	if err == nil {
		err = f.settleChecksum()
	}
	if err != nil {
		f.release()
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	return f, nil
}

// settleChecksum records the result of the survey in a file that was just opened, and seals an intact one that
// another program, or prepareFreelist, wrote last.
func (f *file) settleChecksum() error {
	found := &f.opened
	if found.changed != nil {
		f.damage.Store(new(damaged(f.path, withAcceptHint(f.path, found.changed))))
		return nil //nolint:nilerr // Store.Damage reports it
	}
	if !found.skipped {
		f.verified.Store(new(time.Now()))
	}
	var lastTx int
	var writer lastWriter
	if err := f.db.View(func(tx *bbolt.Tx) error { lastTx, writer = tx.ID(), lastWriterOf(tx); return nil }); err != nil {
		return err
	}
	// The first commit writes a seal too, so a start does not depend on this one. With one valid meta page a repair may
	// need the pages that a commit would overwrite; see boltfile.ReplaceFreelist.
	accepted := exists(f.path + acceptSuffix)
	if found.sealed && writer == writerStore || found.oneMeta && !accepted {
		return nil
	}
	if err := f.commitSeal(found.seal, lastTx); accepted || !lacksSpace(err) {
		return err
	}
	return nil
}

// inspect validates a database through a read-only handle, which reads pages only on demand.
// Opening for writing reads all pages, and on a truncated file that causes a memory fault instead
// of an error. check, if not nil, runs before bbolt reads any data page; its error is reported as
// corruption. read, if not nil, runs once the database has passed.
func inspect(path string, opts Options, check, read func(*bbolt.Tx) error) (err error) {
	defer recoverDamage(path, &err)()
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s: not a regular file: %w", path, fs.ErrInvalid)
	case info.Size() == 0: // bbolt would initialize it as a new database
		return damaged(path, errors.New("the file is empty"))
	case info.Size() < boltfile.MetaBytes:
		return damaged(path, fmt.Errorf("meta pages 0 and 1 are both invalid: the file has %d bytes", info.Size()))
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: opts.LockTimeout})
	if err != nil {
		return openError(path, err)
	}
	defer db.Close() //nolint:errcheck // nothing was written
	return db.View(func(tx *bbolt.Tx) error {
		if err := boltfile.CheckSize(tx, info.Size()); err != nil {
			return damaged(path, err)
		}
		if check != nil {
			if err := check(tx); err != nil {
				return damaged(path, err)
			}
		}
		if err := checkMarker(path, tx); err != nil || read == nil {
			return err
		}
		return read(tx)
	})
}

// damaged wraps err with path and ErrCorrupt.
func damaged(path string, err error) error { return fmt.Errorf("%s: %w: %w", path, ErrCorrupt, err) }

// checkMarker rejects a database that etcd or a later Holdfast release wrote, or that lacks a bucket.
func checkMarker(path string, tx *bbolt.Tx) error {
	marker := tx.Bucket([]byte(schema.OwnMeta))
	if marker == nil {
		return fmt.Errorf("%s: %w", path, ErrForeign)
	}
	level, err := feature.Parse(marker.Get([]byte(schema.OwnMetaFormat)), feature.Supported)
	if err != nil {
		return fmt.Errorf("%s: %w: %w", path, ErrFormat, err)
	}
	for _, name := range etcdBuckets() {
		if tx.Bucket([]byte(name)) == nil {
			return damaged(path, fmt.Errorf("bucket %q is missing", name))
		}
	}
	if level < feature.Auth && isAuthEnabled(tx.Bucket([]byte(schema.Auth)).Get([]byte(schema.AuthEnabled))) {
		return fmt.Errorf("%s: %w: authentication is enabled at feature level %d, which no release writes", path, ErrFormat, level)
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
		Mlock:   opts.Mlock,
		// See the package comment.
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: mapBytes,
		// Fail a commit that needs a remap, which would wait forever for Readers. See the package
		// comment.
		MaxSize: mapBytes - 1,
	})
	if err != nil && opts.Mlock && strings.Contains(err.Error(), "mlock") { // bbolt has no error value for it
		return nil, fmt.Errorf("%w; raise the locked memory limit (ulimit -l) or remove --memory-mlock", err)
	}
	if err != nil {
		return nil, openError(path, err)
	}
	f = &file{db: db, handle: handle, path: path, onDamage: opts.OnDamage, closed: make(chan struct{}), mapBytes: mapBytes}
	f.pageBytes = db.Info().PageSize
	f.encoder.OnFailure = func(err error) {
		opts.Logger.Error("a value is stored uncompressed because of a bug; no data is lost; please report this",
			slog.Any("error", err))
	}
	f.refs.Store(1)
	return f, nil
}

func openError(path string, err error) error {
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s: %w", path, ErrInUse)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return damaged(path, fmt.Errorf("meta pages 0 and 1 are both invalid: %w", err))
	}
	return fmt.Errorf("open database %s: %w", path, err)
}

// syncFile fsyncs the file at path.
func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncDir fsyncs the directory that contains path.
func syncDir(path string) error { return vfs.OS{}.SyncDir(filepath.Dir(path)) }
