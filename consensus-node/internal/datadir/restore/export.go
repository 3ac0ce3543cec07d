package restore

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// exportedVersion is the storage version of an exported snapshot. etcd refuses a later version than its own, and
// upgrades an earlier one. The rows of 3.5 to 3.7 are otherwise the same.
const exportedVersion = "3.5.0"

// Export writes the content of a snapshot to a new snapshot file with plain values, at the lowest feature level that
// the content allows, so that etcd 3.5 to 3.7 and earlier releases can restore it. snapshotLog is as in Plan, and
// errors are as for Run.
func Export(ctx context.Context, snapshot, snapshotLog, output string, skipHash bool) (losses Losses, err error) {
	if _, err := os.Lstat(output); err == nil {
		return Losses{}, refuse("%s exists: choose another --output", output)
	}
	source, err := open(snapshot, skipHash)
	if err != nil {
		return Losses{}, err
	}
	defer func() { _ = source.Close() }() // read-only
	log, err := readLog(snapshot, snapshotLog, source)
	if err != nil {
		return Losses{}, err
	}
	dir, err := os.MkdirTemp(filepath.Dir(output), "."+filepath.Base(output)+".*.part")
	if err != nil {
		return Losses{}, failure.Wrap(failure.Config, output+" cannot be created: choose another --output", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // the output is complete or missing
	temp := filepath.Join(dir, "db")
	err = withLog(ctx, snapshot, source, log, dir, func(source *store.Foreign) (err error) {
		if losses.LastRevision, err = source.Revision(); err != nil {
			return err
		}
		losses.Lost, err = expand(ctx, source, temp)
		return err
	})
	if errors.Is(err, store.ErrUnreadable) {
		return Losses{}, damaged(Plan{Snapshot: snapshot}, err)
	}
	if err == nil {
		err = appendHash(temp)
	}
	if err == nil {
		err = os.Rename(temp, output)
	}
	if err == nil {
		err = (vfs.OS{}).SyncDir(filepath.Dir(output))
	}
	if err != nil {
		return Losses{}, failure.Wrap(failure.Storage, output+" could not be written", err)
	}
	losses.noteLog(snapshot, log)
	return losses, nil
}

// expand copies etcd's buckets to a new database, and of Holdfast's own rows those that a restore reads.
func expand(ctx context.Context, source *store.Foreign, path string) ([]store.LostValue, error) {
	view, err := source.Get(schema.OwnLease, lease.ViewKey) // has the generation
	if err != nil {
		return nil, err
	}
	kept, err := learnerRows(source, nil)
	if err != nil {
		return nil, err
	}
	ancestors, err := ancestorRows(source)
	if err != nil {
		return nil, err
	}
	kept = append(kept, ancestors...)
	if view != nil {
		kept = append(kept, store.Row{Bucket: schema.OwnLease, Key: []byte(lease.ViewKey), Value: view})
	}
	var users auth.Import
	imported, err := source.Import(ctx, path, store.Import{
		Expand: true,
		Row: func(bucket string, key, value []byte) ([]byte, bool, error) {
			switch {
			case bucket == schema.Auth:
				return value, true, users.Row(key, value)
			case bucket == schema.Meta && string(key) == storageVersionKey:
				return []byte(exportedVersion), true, nil
			case bucket == schema.Cluster: // etcd refuses a later cluster version, and decides on its own
				return nil, false, nil
			}
			return value, true, nil
		},
		End: func() []store.Row { return append(users.Rows(), kept...) },
	})
	return imported.Lost, err
}

// appendHash turns a database into a snapshot file and syncs it.
func appendHash(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, file); err == nil {
		_, err = file.Write(sum.Sum(nil))
	}
	return errors.Join(err, file.Sync(), file.Close())
}
