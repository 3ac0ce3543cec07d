package store

import (
	"errors"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
)

// commitSeal commits a transaction that follows lastTx and writes only s and bbolt's freelist. No other commit may be
// running.
func (f *file) commitSeal(s seal, lastTx int) (err error) {
	f.db.NoFreelistSync = false
	defer func() { f.db.NoFreelistSync = true }()
	defer onDamagePanic(func(cause error) { err = f.markDamaged(cause) })()
	return f.db.Update(func(tx *bbolt.Tx) error {
		if err := f.checkFollows(tx, lastTx); err != nil {
			return err
		}
		return s.write(tx)
	})
}

// lacksSpace reports whether a commit failed because the disk or the memory map is full.
func lacksSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, berrors.ErrMaxSizeReached)
}

// prepareFreelist makes sure that bbolt finds a correct freelist, or none, in the closed database at path. bbolt
// trusts a stored list, and would overwrite pages in use if it is damaged.
//
// A large database always gets the complement of found.used as its list. Otherwise bbolt would derive that by
// reading all pages several more times, and it has no API to supply one.
func prepareFreelist(path string, found survey, opts Options) (err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := lockExclusively(file, opts.LockTimeout); err != nil {
		return err
	}
	meta, bothValid, err := boltfile.ReadMeta(file, found.pageSize)
	switch {
	case err != nil:
		return err
	case meta.Tx() != uint64(found.tx): // another process has committed since the check
		return ErrInUse
	case (!found.collected || !bothValid) && meta.FreelistFits(file, found.used):
		return nil
	}
	sync := file.Sync
	if opts.NoSync {
		sync = func() error { return nil }
	} else if err := boltfile.SyncMeta(path, found.pageSize); err != nil { // the previous transaction is about to be overwritten
		return err
	}
	return boltfile.ReplaceFreelist(file, meta, bothValid, found.used, sync)
}

// lockExclusively takes the lock that bbolt takes for writing, or returns ErrInUse after timeout.
func lockExclusively(file *os.File, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(timeout / 20) {
		err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		if time.Now().After(deadline) {
			return ErrInUse
		}
	}
}
