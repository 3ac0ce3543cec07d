package restore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// checkLogDir rejects a Plan.LogDir that holds more than a freshly formatted volume does.
func checkLogDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failure.Wrap(failure.Config, "--wal-dir "+dir+" cannot be read", err)
	}
	for _, entry := range entries {
		if !slices.Contains(volumeEntries, entry.Name()) {
			return refuse("--wal-dir %s is not empty (it contains %q): choose another one, or move its contents elsewhere", dir, entry.Name())
		}
	}
	return nil
}

// logDir returns where to create the Raft log. half is the temporary path of the member directory during the
// restore.
func (p Plan) logDir(half string) string {
	if p.LogDir == "" {
		return filepath.Join(half, "log")
	}
	member, errMember := filepath.Abs(filepath.Join(p.Dir, "member"))
	log, errLog := filepath.Abs(p.LogDir)
	if inside, err := filepath.Rel(member, log); errors.Join(errMember, errLog, err) == nil && filepath.IsLocal(inside) {
		return filepath.Join(half, inside)
	}
	return p.LogDir
}

// etcdWALDir returns where etcd would look for its WAL if it were started with the member's flags.
func (p Plan) etcdWALDir(half string) string {
	if p.LogDir == "" {
		return filepath.Join(half, "wal")
	}
	return p.logDir(half)
}

// logRecordName is the file in the member directory with the incarnation of a log in Plan.LogDir, in
// decimal. The logs of two restores are otherwise alike.
const logRecordName = "restored-log"

func (p Plan) recordLog(half string, log wal.Metadata) error {
	if p.LogDir == "" {
		return nil
	}
	return os.WriteFile(filepath.Join(half, logRecordName), strconv.AppendUint(nil, log.Incarnation, 10), 0o600)
}

// WroteOtherLog reports whether the restore of a data directory is known to have written another log than this one.
func WroteOtherLog(dir string, log wal.Metadata) bool {
	text, _ := os.ReadFile(filepath.Join(dir, "member", logRecordName))
	incarnation, err := strconv.ParseUint(string(text), 10, 64)
	return err == nil && incarnation != log.Incarnation
}
