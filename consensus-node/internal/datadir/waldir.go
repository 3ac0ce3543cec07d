package datadir

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// LogDir returns the directory of the Raft log.
func (d Dir) LogDir() string { return cmp.Or(d.WALDir, d.defaultLogDir()) }

func (d Dir) defaultLogDir() string { return filepath.Join(d.Path, "member", "log") }

func (d Dir) defaultEtcdWALDir() string { return filepath.Join(d.Path, "member", "wal") }

// etcdWALDir returns the directory that holds a WAL of etcd, or "" if there is none. An unreadable directory
// may hold one.
func (d Dir) etcdWALDir() string {
	for _, dir := range []string{d.WALDir, d.defaultEtcdWALDir()} {
		if _, err := etcdwal.Segments(dir); err == nil || errors.Is(err, fs.ErrPermission) {
			return dir
		}
	}
	return ""
}

// keepEtcdOut puts a placeholder where etcd would keep its WAL. k3s, RKE2 and Gardener take that directory as the
// sign that a member has data. The first release refuses it, so it is not added to existing data that may be
// rolled back to that release: that of a member without TLS.
func (d Dir) keepEtcdOut(empty bool, urls []string, log *slog.Logger) {
	dir := cmp.Or(d.WALDir, d.defaultEtcdWALDir())
	hasTLS := slices.ContainsFunc(urls, func(url string) bool { return strings.HasPrefix(url, "https://") })
	if !empty && !hasTLS && !vfs.Exists(dir) {
		return
	}
	if err := etcdwal.WritePlaceholder(dir); err != nil { // a member must be able to start on a full disk
		log.Warn("cannot write the file that stops etcd from starting on this data", "path", dir, "error", err)
	}
}

// checkWALDir refuses a WALDir while the data directory has a log of its own, which the member would
// otherwise abandon with its votes and acknowledged writes.
func (d Dir) checkWALDir() error {
	own := d.defaultLogDir()
	if d.WALDir == "" || sameDir(own, d.WALDir) || !wal.Exists(d.logFS(), own) {
		return nil
	}
	if _, restored := d.readRestored(); restored && d.HasLog() {
		return d.errOldLog(own)
	}
	return refuse("--wal-dir is %s, but this member's raft log is in %s: remove the flag, or move the log's files to an empty --wal-dir",
		d.WALDir, own)
}

func sameDir(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
