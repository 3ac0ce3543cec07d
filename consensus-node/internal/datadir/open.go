package datadir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Options configure Open.
type Options struct {
	Member Member
	// URLs are the member's advertised peer and client URLs.
	URLs []string
	// Force is --force-new-cluster, and BumpRevision is its --bump-revision.
	Force        bool
	BumpRevision int64
	// BumpGiven means that the operator has set BumpRevision, which then applies even if no write seems to be lost.
	BumpGiven bool
	Log       wal.Options
	Store     store.Options
}

// Disk is an open, locked data directory.
type Disk struct {
	ClusterID, MemberID uint64

	Log   *wal.Log
	Store *store.Store
	// State and Meta are what the log and the database held when Open returned.
	State *wal.State
	Meta  store.Meta
	// Predecessor is the generation from which the database was restored or forced, or nil.
	Predecessor *uint64
	// Bootstrap is set if this member has to write the first entries of a new cluster.
	Bootstrap []raft.Peer
	// Initial are the members to contact before any entry is applied.
	Initial []member.Member

	dir Dir
}

// Open locks and opens the directory, creating it if necessary. An earlier start may have been
// killed at any point: a log with no database, or with entries but no term, is bootstrapped again.
func Open(dir Dir, opts Options) (*Disk, error) {
	if err := dir.Check(opts.Member.Name); err != nil {
		return nil, err
	}
	if err := dir.checkRejected(); err != nil && !opts.Force {
		return nil, err
	}
	dir.pin()
	if !dir.HasLog() {
		if err := dir.Create(opts.Member); err != nil {
			return nil, err
		}
	}
	dir.pin()
	opts.Log.SegmentBytes, opts.Store.Pins, opts.Store.OnEdited = dir.SegmentBytes, dir.Pins, dir.recordEdited
	log, state, err := dir.openLog(opts)
	if err != nil {
		return nil, err
	}
	host.Current().FreeMemory() // release the segments just read before the database's pages are loaded
	d := &Disk{ClusterID: state.Metadata.ClusterID, MemberID: state.Metadata.NodeID, Log: log, State: state, dir: dir}
	if err = d.prepareAccept(opts.Force); err == nil {
		err = d.openStore(opts.Store)
	}
	if err == nil {
		err = d.identify(opts.Member)
	}
	if err == nil && len(d.Bootstrap) > 0 {
		err = dir.recordFounded()
	}
	if err == nil && opts.Force { // do not change the log of a member that then cannot start
		if _, err = d.Store.VerifySkipped(context.Background()); err != nil {
			err = dir.openError("database", err)
		}
	}
	if err == nil && opts.Force {
		err = d.forceNewCluster(opts)
	}
	if err == nil {
		err = errors.Join(dir.setMarker(dir.ForcedPath(), opts.Force), dir.clearRejected())
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	dir.keepEtcdOut(!d.bootstrapped(), opts.URLs, opts.Store.Logger)
	return d, nil
}

func (d *Disk) openStore(options store.Options) (err error) {
	if err := d.adoptSnapshot(); err != nil {
		return d.dir.openError("database", err)
	}
	if err := d.dir.checkEtcdVisit(d.State.Snapshot.Index == 0, options.Logger); err != nil {
		return err
	}
	if err := d.checkRestoredLog(); err != nil {
		return err
	}
	if d.Store, err = store.Open(d.dir.DatabasePath(), options); err == nil {
		d.dir.pin(d.dir.DatabasePath()) // only now: opening it for writing can give it another identity on an overlay
		err = d.Store.Damage()
	}
	if err == nil {
		d.Meta, err = d.Store.Meta()
	}
	if err == nil {
		d.Predecessor, err = d.predecessor()
	}
	if err != nil {
		return d.dir.openError("database", err)
	}
	return nil
}

// adoptSnapshot replaces the database with a received snapshot if the process ended between
// recording the snapshot in the log and installing it. It deletes all other received snapshots.
func (d *Disk) adoptSnapshot() error {
	snapDir, database := d.dir.SnapDir(), d.dir.DatabasePath()
	if err := os.MkdirAll(snapDir, 0o700); err != nil {
		return err
	}
	if recorded := d.State.Snapshot.Index; recorded > 0 {
		meta, err := store.ReadMeta(database)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if snapshot := raftnode.IncomingSnapshot(snapDir, recorded); vfs.Exists(snapshot) && meta.Index < recorded {
			if err := errors.Join(os.Rename(snapshot, database), vfs.OS{}.SyncDir(snapDir)); err != nil {
				return err
			}
		}
	}
	return raftnode.RemoveIncoming(snapDir)
}

// BootstrapTerm is the term of a new or restored member until its first election.
const BootstrapTerm = 1

// BeforeFirstElection reports whether the member had written the first entries of a new cluster when
// Open returned, or was about to, and had seen no later term. It can be true after a restore too.
func (d *Disk) BeforeFirstElection() bool {
	return len(d.Bootstrap) > 0 || d.State.HardState.GetTerm() == BootstrapTerm
}

// Restore loads the replicated state from the database.
func (d *Disk) Restore() (*apply.Machine, error) {
	machine, err := node.RestoreMachine(node.Database(d.Store))
	if err != nil {
		return nil, d.dir.openError("database", err)
	}
	return machine, nil
}

// PrepareLog preallocates log segments, concurrently with appends, until ctx ends.
func (d *Disk) PrepareLog(ctx context.Context) error {
	for {
		select {
		case <-d.Log.Wanted():
			if err := d.Log.Prepare(); err != nil {
				return failure.Wrap(failure.Storage, "the node cannot go on", err)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// CloseTimeout limits Close, so that the process exits despite a hung disk or a reader that never
// finishes. Whatever the database loses then is still in the log.
const CloseTimeout = 5 * time.Second

// Close flushes the database and unlocks the directory.
func (d *Disk) Close() error { return d.CloseWithIndex(nil) }

// CloseWithIndex is Close, but also saves the key index, if not nil, to shorten the next start.
func (d *Disk) CloseWithIndex(index store.Index) error {
	ctx, cancel := context.WithTimeout(context.Background(), CloseTimeout) // the process's context has ended
	defer cancel()
	closed := make(chan error, 1)
	go func() {
		var err error
		if d.Store != nil {
			err = d.Store.CloseWithIndex(ctx, index)
		}
		closed <- errors.Join(err, d.Log.Close())
	}()
	select {
	case err := <-closed:
		return err
	case <-time.After(CloseTimeout + CloseTimeout/10): // the log may still close after the store gives up
		return errors.New("the data directory could not be closed in time")
	}
}
