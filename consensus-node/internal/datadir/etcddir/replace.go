package etcddir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// ErrConverted is returned by Replace for a directory that already belongs to Holdfast.
var ErrConverted = errors.New("the data directory is already converted")

const copyHint = "convert into a new directory with --data-dir instead of --in-place"

// OriginalOf returns the data directory in which Replace keeps etcd's files from dir.
func OriginalOf(dir string) string { return filepath.Join(dir, "etcd-original") }

// Replace converts the directory of a stopped etcd member in place. It builds a new member folder and swaps it with
// etcd's in one atomic rename, so dir belongs entirely to one of the two programs at every moment. It can be
// repeated after a crash at any point.
func Replace(ctx context.Context, dir string, discardV2Keys bool) (Result, error) {
	lock, err := lockDir(dir)
	if err != nil {
		return Result{}, err
	}
	defer lock.Close()
	r := &replacement{dir: dir}
	if wal.Exists(vfs.OS{}, logDirOf(dir)) {
		if err := r.clearStaging(); err != nil {
			return Result{}, r.failed(err)
		}
		return Result{}, ErrConverted
	}
	if r.source, err = openStopped(dir, walDirOf(dir), discardV2Keys); err != nil {
		return Result{}, err
	}
	defer r.source.close()
	for _, step := range r.steps(ctx) {
		if err := step(); err != nil {
			_ = r.clearStaging() // the next run tries again, and reports the error
			return Result{}, r.failed(err)
		}
	}
	return r.result, nil
}

// replacement is one run of Replace.
type replacement struct {
	dir    string
	source *source
	result Result
}

// staging returns the data directory that has the new files before the swap, and etcd's files after it.
func (r *replacement) staging() string { return filepath.Join(r.dir, "member.converting") }

func (r *replacement) steps(ctx context.Context) []func() error {
	build := func() error { return r.build(ctx) }
	return []func() error{r.clearStaging, r.checkLayout, r.checkSpace, build, r.keepOwner, r.swap, r.clearStaging}
}

// clearStaging keeps the staging directory as the original if it has etcd's files, and otherwise deletes it.
func (r *replacement) clearStaging() error {
	isEtcds, err := hasEtcdWAL(r.staging())
	if err != nil {
		return err
	}
	if !isEtcds {
		return os.RemoveAll(r.staging())
	}
	_ = os.Remove(OriginalOf(r.dir)) // an undone conversion leaves it empty
	return move(r.staging(), OriginalOf(r.dir))
}

// checkLayout refuses to overwrite an earlier original, or to take data off the volume that the operator chose.
func (r *replacement) checkLayout() error {
	if kept, _ := os.ReadDir(OriginalOf(r.dir)); len(kept) > 0 {
		return refuse("%s has etcd's data from an earlier conversion: move it elsewhere or delete it", OriginalOf(r.dir))
	}
	var root, folder syscall.Stat_t
	if err := syscall.Stat(r.dir, &root); err != nil {
		return err
	}
	for _, path := range []string{memberDirOf(r.dir), snapDirOf(r.dir), walDirOf(r.dir)} {
		if err := syscall.Lstat(path, &folder); err != nil {
			return err
		}
		if folder.Mode&syscall.S_IFMT != syscall.S_IFDIR || folder.Dev != root.Dev {
			return refuse("%s is a symbolic link or a mount point: %s", path, copyHint)
		}
	}
	return nil
}

// checkSpace refuses a conversion that could fill the volume, which other programs may share.
func (r *replacement) checkSpace() error {
	volume, err := vfs.OS{}.Usage(r.dir)
	if err != nil {
		return err
	}
	dataBytes := vfs.AllocatedBytes(r.source.path)
	err = r.source.log.ForEach(r.source.index+1, func(entry *raftpb.Entry) error {
		dataBytes += int64(len(entry.GetData()))
		return nil
	})
	if err != nil {
		return err
	}
	// A replay imports the database twice. The second reserve is for the first segment of the log.
	needed := 2*dataBytes + 2*space.Reserve(volume)
	if volume.FreeBytes < needed {
		return refuse("the conversion needs %d MiB of free space in %s, which has %d MiB: free some space, or %s",
			needed>>20+1, r.dir, volume.FreeBytes>>20, copyHint)
	}
	return nil
}

func (r *replacement) build(ctx context.Context) (err error) {
	if r.result, err = r.source.convert(ctx, r.staging(), ""); err != nil {
		return err
	}
	return InPlace{Dir: r.staging()}.markConverted()
}

// keepOwner gives the files that root has built to the owner of etcd's database, who will run the member.
func (r *replacement) keepOwner() error {
	var database syscall.Stat_t
	if err := syscall.Stat(r.source.path, &database); err != nil || os.Geteuid() != 0 {
		return err
	}
	root, err := os.OpenRoot(r.dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // read-only
	return fs.WalkDir(root.FS(), filepath.Base(r.staging()), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(path, int(database.Uid), int(database.Gid))
	})
}

func (r *replacement) swap() error {
	if err := vfs.Exchange(memberDirOf(r.dir), memberDirOf(r.staging())); err != nil {
		return refuse("the file system cannot swap two directories (%s): %s", err, copyHint)
	}
	return errors.Join(vfs.OS{}.SyncDir(r.dir), vfs.OS{}.SyncDir(r.staging()))
}

func (r *replacement) failed(err error) error {
	return classify(err, "the conversion of "+r.dir+" did not finish; fix the cause and run it again")
}

// classify returns err as a storage failure with the message, unless it has a kind or is a cancellation.
func classify(err error, message string) error {
	if _, classified := errors.AsType[*failure.Error](err); classified || errors.Is(err, context.Canceled) {
		return err
	}
	return failure.Wrap(failure.Storage, message, err)
}
