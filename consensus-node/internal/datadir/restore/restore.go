package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// DefaultBump is the default of --bump-revision. It exceeds the writes that a cluster can lose: at 10,000 a second,
// those of more than a day.
const DefaultBump = 1_000_000_000

// Plan describes a restore.
type Plan struct {
	// Snapshot is the snapshot file. Dir is the data directory, which must be missing or empty.
	Snapshot, Dir string
	// SnapshotLog is the directory of the Raft log that belongs to Snapshot, if that is the database of a member with
	// a --wal-dir.
	SnapshotLog string
	// LogDir, if set, receives the Raft log instead of Dir. It must be missing or empty too.
	LogDir string
	// SkipHash skips the hash check and accepts a file without a hash.
	SkipHash bool
	// Members are the members of the new cluster, sorted by ID. Self is the ID of the member that
	// Dir belongs to.
	Members []member.Member
	Self    uint64
	// BumpRevision, if non-zero, is added to the revision, and all earlier revisions are marked
	// compacted. It must not exceed math.MaxInt64.
	BumpRevision uint64
	// QuotaBytes, if positive, is the quota of the new cluster. A database that does not fit it is refused.
	QuotaBytes int64
	// MapBytes is the minimum mmap size of the new database; 0 maps only what it needs.
	MapBytes int
	// Log holds the options of the new Raft log.
	Log wal.Options

	origin   *Origin       // set by Continue
	log      *wal.Salvaged // set by Run; see readLog
	verbatim bool          // see store.Import
}

func (p Plan) bump() int64 { return int64(p.BumpRevision) }

// Result describes a restored directory.
type Result struct {
	ClusterID, MemberID       uint64
	Revision, CompactRevision int64
	Keys                      int64
	Leases                    int
	// QuotaNeeded is the quota, in bytes, with which the restored member can start and accept writes.
	QuotaNeeded int64
	Losses
}

// Losses describes what a snapshot has not supplied.
type Losses struct {
	// Lost lists the damaged values that were restored as deletions, because the operator has accepted the snapshot.
	Lost []store.LostValue
	// NoLog is set if the snapshot has no hash, and so is a copy of a database, and no Raft log was found for it.
	NoLog bool
	// IncompleteLog is set if the last entries of its log could not be used.
	IncompleteLog bool
	// LastRevision is the revision of the last write that was supplied.
	LastRevision int64
}

// halfName is the name of the member directory until it is complete.
const halfName = "member.restoring"

// CheckNotInterrupted returns an error if dir holds the remains of an interrupted restore.
func CheckNotInterrupted(dir string) error {
	half := filepath.Join(dir, halfName)
	if _, err := os.Lstat(half); err != nil {
		return nil //nolint:nilerr // no partial restore exists
	}
	return refuse("data directory %s contains files from an interrupted restore: remove %s and restore again", dir, half)
}

// Run executes the plan. Errors are a single line, of kind Config if the snapshot or directory is
// unusable and of kind Storage if a write failed.
func Run(ctx context.Context, p Plan) (Result, error) {
	if err := cmp.Or(checkDir(p.Dir), checkLogDir(p.LogDir)); err != nil {
		return Result{}, err
	}
	source, err := open(p.Snapshot, p.SkipHash)
	if err != nil {
		return Result{}, err
	}
	defer func() { _ = source.Close() }() // read-only
	if p.log, err = readLog(p.Snapshot, p.SnapshotLog, source); err != nil {
		return Result{}, err
	}
	result, err := build(ctx, p, source)
	result.LastRevision = result.Revision - p.bump()
	result.noteLog(p.Snapshot, p.log)
	return result, err
}

// open opens a snapshot that a node could serve. The caller must close it.
func open(snapshot string, skipHash bool) (*store.Foreign, error) {
	if err := checkHash(snapshot, skipHash); err != nil {
		return nil, err
	}
	source, err := store.OpenForeign(snapshot)
	if err != nil {
		return nil, unreadable(snapshot, err)
	}
	if err := checkContent(snapshot, source); err != nil {
		_ = source.Close() // read-only
		return nil, err
	}
	return source, nil
}

// volumeEntries are created by mkfs, or by mounting a new volume.
var volumeEntries = []string{
	"lost+found", "aquota.user", "aquota.group", ".snapshot", ".snapshots", ".zfs",
	".fseventsd", ".Spotlight-V100", ".Trashes", "System Volume Information",
}

// checkDir rejects a directory that holds more than a freshly formatted volume does.
func checkDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failure.Wrap(failure.Config, fmt.Sprintf("data directory %s cannot be read: choose another --data-dir", dir), err)
	}
	if err := CheckNotInterrupted(dir); err != nil {
		return err
	}
	for _, entry := range entries {
		if !slices.Contains(volumeEntries, entry.Name()) {
			return refuse("data directory %s is not empty (it contains %q): choose another --data-dir, or move its contents elsewhere", dir, entry.Name())
		}
	}
	return nil
}

// build writes the member directory under a temporary name and renames it when complete. On error
// it removes what it created.
func build(ctx context.Context, p Plan, source *store.Foreign) (result Result, err error) {
	const private = 0o700
	_, statErr := os.Lstat(p.Dir)
	if err := (vfs.OS{}).MkdirAll(p.Dir); err != nil {
		return Result{}, failure.Wrap(failure.Config, fmt.Sprintf("data directory %s cannot be created: choose another --data-dir", p.Dir), err)
	}
	half := filepath.Join(p.Dir, halfName)
	if err := os.Mkdir(half, private); err != nil {
		return Result{}, failure.Wrap(failure.Config, fmt.Sprintf("data directory %s cannot be written: fix its permissions or choose another --data-dir", p.Dir), err)
	}
	defer func() {
		if err == nil {
			return
		}
		err = errors.Join(err, os.RemoveAll(half))
		if errors.Is(statErr, fs.ErrNotExist) {
			_ = os.Remove(p.Dir) // created above; kept if it is no longer empty
		}
	}()
	err = withLog(ctx, p.Snapshot, source, p.log, half, func(source *store.Foreign) (err error) {
		result, err = fill(ctx, p, source, half)
		return err
	})
	if err != nil {
		return Result{}, err
	}
	if err := errors.Join((vfs.OS{}).SyncDir(half), os.Rename(half, filepath.Join(p.Dir, "member"))); err != nil {
		return Result{}, written(p, err)
	}
	return result, written(p, (vfs.OS{}).SyncDir(p.Dir))
}

func written(p Plan, err error) error {
	if err == nil {
		return nil
	}
	return failure.Wrap(failure.Storage, fmt.Sprintf("data directory %s could not be written", p.Dir), err)
}

// fill creates the database and the log in half, the member directory under its temporary name.
func fill(ctx context.Context, p Plan, source *store.Foreign, half string) (Result, error) {
	snap := filepath.Join(half, "snap")
	if err := (vfs.OS{}).MkdirAll(snap); err != nil {
		return Result{}, written(p, err)
	}
	database := filepath.Join(snap, "db")
	c, err := importDatabase(ctx, p, source, database)
	if err != nil {
		return Result{}, err
	}
	var state loaded
	if p.origin == nil {
		state, err = loadWithoutKeys(p, database, c.imported)
	} else {
		state, err = loadAndReplay(ctx, p, database)
	}
	if err == nil && p.QuotaBytes > 0 && state.quotaNeeded > p.QuotaBytes {
		if !p.verbatim && os.Remove(database) == nil { // a source just below the quota has no room to grow at all
			p.verbatim = true
			return fill(ctx, p, source, half)
		}
		err = refuse("the restored database would exceed the quota: it needs %d bytes and the quota is %d; "+
			"raise --quota-backend-bytes here and on the members", state.quotaNeeded, p.QuotaBytes)
	}
	if err == nil && state.view.Index != c.start.Index {
		c, err = reimport(ctx, p, database, state.view)
	}
	if err != nil {
		return Result{}, err
	}
	if err = createLog(p, half, c, state.tail); err == nil {
		err = etcdwal.WritePlaceholder(p.etcdWALDir(half))
	}
	if err != nil {
		return Result{}, written(p, err)
	}
	return Result{
		ClusterID: c.start.ClusterID, MemberID: p.Self,
		Revision: state.revision, CompactRevision: max(0, state.view.KV.CompactRevision()),
		Keys: int64(c.imported.Keys), Leases: state.view.Leases.Len(), QuotaNeeded: state.quotaNeeded, Lost: c.imported.Lost,
	}, written(p, (vfs.OS{}).SyncDir(snap))
}

// importDatabase converts source into a new database file.
func importDatabase(ctx context.Context, p Plan, source *store.Foreign, database string) (*conversion, error) {
	predecessor, err := predecessorRows(source)
	if err != nil {
		return nil, damaged(p, err)
	}
	ancestors, err := ancestorRows(source)
	if err != nil {
		return nil, damaged(p, err)
	}
	learners, err := learnerRows(source, p.Members)
	if err != nil {
		return nil, damaged(p, err)
	}
	alarms, err := apply.CarryAutomaticAlarms(source.Rows, p.start().Index)
	if err != nil {
		return nil, damaged(p, err)
	}
	c := &conversion{plan: p, start: p.start(), inherited: slices.Concat(predecessor, ancestors, learners, alarms)}
	if p.BumpRevision > 0 {
		if c.revision, err = source.Revision(); err != nil {
			return nil, damaged(p, err)
		}
		if c.revision > math.MaxInt64/2-p.bump() { // leave headroom for future revisions
			return nil, refuse("--bump-revision %d is too large: the latest revision is %d", p.BumpRevision, c.revision)
		}
	}
	if c.imported, err = source.Import(ctx, database, c.importOf()); ctx.Err() != nil {
		return nil, ctx.Err()
	} else if err != nil {
		return nil, importError(p, err)
	}
	return c, nil
}

// importError classifies err as a corrupt snapshot or a disk failure.
func importError(p Plan, err error) error {
	if _, ours := errors.AsType[*failure.Error](err); ours {
		return err
	}
	_, path := errors.AsType[*fs.PathError](err)
	_, call := errors.AsType[*os.SyscallError](err)
	if path || call {
		return written(p, err)
	}
	return damaged(p, err)
}

func damaged(p Plan, err error) error {
	if p.origin != nil {
		return failure.Wrap(failure.Config, "database "+p.Snapshot+" is damaged, restore a snapshot instead", err)
	}
	return failure.Wrap(failure.Config, "snapshot "+p.Snapshot+" is damaged, save it again", err)
}

// createLog creates a log that starts at the database's consistent index and continues with tail.
func createLog(p Plan, half string, c *conversion, tail Tail) error {
	metadata := wal.Metadata{ClusterID: c.start.ClusterID, NodeID: p.Self, Incarnation: uint64(host.Now().UnixNano())}
	if err := p.recordLog(half, metadata); err != nil {
		return err
	}
	log, err := wal.Create(vfs.OS{}, p.logDir(half), metadata, p.Log)
	if err != nil {
		return err
	}
	err = log.RecordSnapshot(wal.SnapshotRecord{Index: c.start.Index, Term: c.start.Term, ConfState: c.confState()})
	if err == nil {
		err = log.Append(tail.Entries, tail.HardState, true)
	}
	if err == nil {
		err = log.Confirm()
	}
	return errors.Join(err, log.Close())
}
