package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// withoutLogHint says how to do without a member's log.
const withoutLogHint = "to give up the writes that are only in the log, " +
	"copy the database to another directory and use that copy"

// readLog returns the part of a member's log that the snapshot lacks, if the snapshot is the database in that member's
// directory or logDir is set. Otherwise it returns nil.
func readLog(snapshot, logDir string, source *store.Foreign) (*wal.Salvaged, error) {
	meta, err := store.ReadMeta(snapshot)
	if logDir == "" {
		// etcd's database is foreign, and has all but the last 100 ms of its log.
		if logDir = logDirBeside(snapshot); logDir == "" || errors.Is(err, store.ErrForeign) {
			return nil, nil
		}
		if !wal.Exists(vfs.OS{}, logDir) {
			return nil, refuse("%s is a member's database, whose last writes are in its raft log, and %s holds none: "+
				"set --from-wal-dir to the member's --wal-dir; %s", snapshot, logDir, withoutLogHint)
		}
	}
	if err != nil {
		return nil, unreadable(snapshot, err)
	}
	log, err := wal.Salvage(vfs.OS{}, logDir, wal.SnapshotRecord{Index: meta.Index, Term: meta.Term})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, refuse("--from-wal-dir %s holds no raft log: set it to the member's --wal-dir", logDir)
	} else if err != nil {
		return nil, failure.Wrap(failure.Config, "the raft log in "+logDir+" cannot be read ("+withoutLogHint+")", err)
	}
	members, err := member.Read(source.Rows)
	removed, removedErr := member.ReadRemoved(source.Rows)
	if err := cmp.Or(err, removedErr); err != nil {
		return nil, unreadable(snapshot, err)
	}
	id := log.Metadata.NodeID
	listed := slices.ContainsFunc(members, func(m member.Member) bool { return m.ID == id })
	if len(members) > 0 && !listed && !slices.Contains(removed, id) {
		return nil, refuse("the raft log in %s belongs to member %x, which %s does not list: "+
			"set --from-wal-dir to the right log; %s", logDir, id, snapshot, withoutLogHint)
	}
	if err := checkOwnLog(snapshot, logDir, meta, source, log.Metadata); errors.Is(err, offline.ErrOtherLog) {
		return nil, refuse("%s cannot be used with the raft log in %s: %v; set --from-wal-dir to the log that this "+
			"database last ran with; %s", snapshot, logDir, err, withoutLogHint)
	} else if err != nil {
		return nil, unreadable(snapshot, err)
	}
	return log, nil
}

// checkOwnLog is offline.CheckLog. A database that was restored and has applied nothing since is known to its data
// directory only.
func checkOwnLog(snapshot, logDir string, meta store.Meta, source *store.Foreign, owner wal.Metadata) error {
	if meta.Term == firstTerm && WroteOtherLog(filepath.Join(snapshot, "..", "..", ".."), owner) {
		return fmt.Errorf("%w: the restore of the database wrote another log", offline.ErrOtherLog)
	}
	return offline.CheckLog(meta, source.Rows, offline.IntactLog(vfs.OS{}, logDir))
}

// logDirBeside returns the default directory of the log if path is the database of a data directory, or else "".
func logDirBeside(path string) string {
	if info, err := os.Stat(path); err != nil || hasHash(info.Size()) {
		return ""
	}
	absolute, _ := filepath.Abs(path) // the result only has to match on success
	resolved, _ := filepath.EvalSymlinks(absolute)
	for _, database := range []string{absolute, resolved} {
		snapDir := filepath.Dir(database)
		logDir := filepath.Join(filepath.Dir(snapDir), "log")
		inMember := filepath.Base(filepath.Dir(snapDir)) == "member"
		if filepath.Base(snapDir) == "snap" && (inMember || wal.Exists(vfs.OS{}, logDir)) {
			return logDir
		}
	}
	return ""
}

// noteLog records what is missing from the log that readLog has returned for a snapshot.
func (l *Losses) noteLog(snapshot string, log *wal.Salvaged) {
	if log != nil {
		l.IncompleteLog = log.Incomplete
	} else if info, err := os.Stat(snapshot); err == nil {
		l.NoLog = !hasHash(info.Size())
	}
}

// withLog passes use the content of source and of the log from readLog. It applies the log to a temporary copy in dir.
func withLog(
	ctx context.Context, snapshot string, source *store.Foreign, log *wal.Salvaged, dir string,
	use func(*store.Foreign) error,
) error {
	if log == nil || len(log.Entries) == 0 {
		return use(source)
	}
	temp, err := os.MkdirTemp(dir, "replay")
	if err != nil {
		return failure.Wrap(failure.Storage, "no temporary copy of "+snapshot+" can be created", err)
	}
	defer func() { _ = os.RemoveAll(temp) }() // nothing reads what stays
	database := filepath.Join(temp, "db")
	if err := replay(ctx, snapshot, database, log); err != nil {
		return failure.Wrap(failure.Storage,
			"the member's raft log cannot be applied to a copy of "+snapshot+" ("+withoutLogHint+")", err)
	}
	replayed, err := open(database, true)
	if err != nil {
		return err
	}
	defer func() { _ = replayed.Close() }() // read-only
	return use(replayed)
}

// replay creates a database with the content of snapshot and log.
func replay(ctx context.Context, snapshot, database string, log *wal.Salvaged) error {
	if err := errors.Join(copyFile(snapshot, database), store.AcceptLike(database, snapshot)); err != nil {
		return err
	}
	s, err := store.Open(database, store.Options{
		CommitBytes: replayBytesMax / 2, MaxPendingBytes: replayBytesMax, NoSync: true,
	})
	if err != nil {
		return err
	}
	machine, err := offline.Open(s) //nolint:contextcheck // the state machine cannot be interrupted
	if err == nil {
		err = offline.Replay(machine, log.Entries, log.HardState.GetCommit()) //nolint:contextcheck // as above
		machine.Close()
	}
	// Open has deleted the marker, and the restore needs it for the values that are lost.
	return errors.Join(err, s.Close(context.WithoutCancel(ctx)), store.AcceptLike(database, snapshot))
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
