package etcddir

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Migration names the directories of one conversion.
type Migration struct {
	// From is etcd's data directory, and FromWAL its --wal-dir, or "" if it had none.
	From, FromWAL string
	// To is the new data directory, and ToWAL its --wal-dir or "". Both must be missing or empty.
	To, ToWAL string
	// DiscardV2Keys accepts the loss of the keys in etcd's v2 store.
	DiscardV2Keys bool
}

// Result describes a converted directory.
type Result struct {
	restore.Result
	// Applied counts the entries that were only in etcd's WAL and are now in the database.
	// Uncommitted counts those that are in the new log, for the cluster to decide.
	Applied, Uncommitted int
	// DiscardedV2Keys counts the keys that etcd's v2 store may have had.
	DiscardedV2Keys int
}

// Migrate converts the directory of a stopped etcd member into a new one, whose content appears
// atomically. It only reads the source.
func Migrate(ctx context.Context, m Migration) (Result, error) {
	walDir := cmp.Or(m.FromWAL, walDirOf(m.From))
	if wal.Exists(vfs.OS{}, logDirOf(m.From)) || wal.Exists(vfs.OS{}, walDir) {
		return Result{}, refuse("%s is already a Holdfast data directory: start Holdfast with --data-dir %s",
			m.From, logging.ShellWord(m.From))
	}
	for _, dir := range []string{m.From, walDir} {
		if err := cmp.Or(checkOutside("--data-dir", m.To, dir), checkOutside("--wal-dir", m.ToWAL, dir)); err != nil {
			return Result{}, err
		}
	}
	s, err := openStopped(m.From, walDir, m.DiscardV2Keys)
	if err != nil {
		return Result{}, err
	}
	defer s.close()
	return s.convert(ctx, m.To, m.ToWAL)
}

// openStopped is openSource for a member that has run, and so may have v2 keys.
func openStopped(dir, walDir string, discardV2Keys bool) (*source, error) {
	s, err := openSource(dir, walDir)
	if err != nil || s.v2 == nil || discardV2Keys {
		return s, err
	}
	if err := s.v2.checkEmpty(dir); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// checkOutside refuses a target that is set and lies in the source directory.
func checkOutside(flag, target, source string) error {
	relative, err := filepath.Rel(resolve(source), resolve(target))
	if target != "" && err == nil && filepath.IsLocal(relative) {
		return refuse("%s %s is inside %s, which must stay unchanged: choose another %s, or use --in-place",
			flag, target, source, flag)
	}
	return nil
}

// resolve returns the absolute form of a path without symbolic links. The path need not exist.
func resolve(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolve(parent), filepath.Base(path))
	}
	return path
}
