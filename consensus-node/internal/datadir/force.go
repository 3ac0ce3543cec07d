package datadir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// forceNewCluster turns the directory into a cluster of this member alone, for use after the majority
// is permanently lost. Keys, leases and the cluster and member IDs are kept.
//
// It keeps the log as offline.Replay does, and then appends committed entries of a new term. They promote this member
// if it is a learner, remove all others, and install an empty lease-service membership with a higher epoch, which
// voids earlier lease decisions, and a new cluster generation, which makes services with newer state exit.
//
// Clients may have seen writes that this member lacks if it removes others, or if its log had to be rebuilt. Only then,
// or if the operator asks for it, does it raise the revision. After a crash in such a change, the member starts only
// with the flag; see beginForce.
func (d *Disk) forceNewCluster(opts Options) error {
	if len(d.Bootstrap) > 0 || !d.bootstrapped() {
		return nil // nothing to force: the member starts as the flags say
	}
	base, commit := d.State.Snapshot.Index, max(d.State.HardState.GetCommit(), d.Meta.Index)
	if d.Meta.Index < base || commit > d.Log.LastIndex() {
		return nil // openLog could not rebuild the log: the start will fail, and the log must stay unchanged
	}
	machine, err := offline.Open(d.Store)
	if err != nil {
		return d.dir.openError("database", err)
	}
	defer machine.Close()
	unusable := func(err error) error {
		return failure.Wrap(failure.Storage, "the log in "+d.dir.Path+" cannot be applied", err)
	}
	// The committed entries decide the members. A member that is refused must not have applied any others.
	if err := machine.Apply(d.State.Entries[:commit-base]); err != nil {
		return unusable(err)
	}
	if err := d.checkForce(machine.Members()); err != nil {
		return err
	}
	asked := opts.BumpGiven && opts.BumpRevision > 0 && !d.dir.forcedBefore()
	if asked || len(machine.Members().Members()) > 1 {
		if err := d.dir.beginForce(); err != nil {
			return err
		}
	}
	if err := offline.Replay(machine, d.State.Entries, commit); err != nil {
		return unusable(err)
	}
	kept := machine.State()
	if dropped := d.Log.LastIndex() - kept.Index; dropped > 0 {
		opts.Store.Logger.Warn("--force-new-cluster drops the log from its first uncommitted change of members on",
			"first_dropped_index", kept.Index+1, "dropped_entries", dropped)
	}
	d.State.Entries = d.State.Entries[:kept.Index-base]
	// The revisions of an unfinished import are those of its source, which sends the missing ones again.
	if d.dir.forceBegun() && opts.BumpRevision > 0 && !migration.Active(kept.Import) {
		if err := d.skipRevisions(kept, opts.BumpRevision); err != nil {
			return failure.Wrap(failure.Storage, "the revision in "+d.dir.Path+" could not be raised", err)
		}
	}
	before := kept.Generation()
	forced, err := d.forcedEntries(kept)
	if err != nil {
		return err
	}
	last := forced[len(forced)-1]
	d.State.HardState = &raftpb.HardState{Term: last.Term, Vote: new(d.MemberID), Commit: last.Index}
	if err := d.Log.Append(forced, d.State.HardState, true); err != nil {
		return d.dir.openError("raft log", err)
	}
	d.State.Entries = append(d.State.Entries, forced...)
	if err := machine.Apply(forced); err != nil {
		return failure.Wrap(failure.Storage, "a new cluster cannot be created from "+d.dir.Path, err)
	}
	if before != 0 && before != machine.State().Generation() {
		// The record only helps to recognize a fork, so a failure is ignored.
		_ = os.WriteFile(d.dir.forcedFromPath(), strconv.AppendUint(nil, before, 10), 0o600)
	}
	if err := d.reopenStore(opts.Store, machine); err != nil {
		return err
	}
	return d.dir.setMarker(d.dir.forcingPath(), false)
}

// checkForce returns an error if this member must not become the only one of the list.
func (d *Disk) checkForce(list *member.List) error {
	switch _, listed := list.Get(d.MemberID); {
	case list.IsRemoved(d.MemberID):
		return d.dir.RemovedError(d.MemberID)
	case len(list.Members()) > 1 && d.dir.forcedBefore():
		return refuse("--force-new-cluster was also set at the last start, and would now leave one of %d members: "+
			"remove the flag, or remove %s first if the majority is permanently lost",
			len(list.Members()), d.dir.ForcedPath())
	case !listed:
		return refuse("--force-new-cluster: member %x has not applied the entry that adds it to the cluster: "+
			"use the data of another member", d.MemberID)
	}
	return nil
}

// skipRevisions compacts the database at bump revisions after the applied state, which the next load then takes as its
// revision. No log entry does that, so the log is cut there, and new members get the database instead of replaying it.
func (d *Disk) skipRevisions(applied *apply.View, bump int64) error {
	rows := []store.Row{store.ScheduledCompact(applied.KV.Revision() + bump)}
	if err := d.Store.Apply(store.Batch{Index: applied.Index, Term: applied.Term, Rows: rows}); err != nil {
		return err
	}
	if err := d.Store.Flush(context.Background()); err != nil {
		return err
	}
	meta, err := d.Store.Meta()
	if err != nil {
		return err
	}
	d.State.Snapshot = wal.SnapshotRecord{Index: applied.Index, Term: applied.Term, ConfState: meta.ConfState}
	d.State.Entries = nil
	return d.Log.RecordSnapshot(d.State.Snapshot)
}

// forcingPath is the file that exists from beginForce until the new cluster is complete.
func (d Dir) forcingPath() string { return filepath.Join(d.Path, "member", "forcing") }

// beginForce keeps the member from returning to its cluster. Call it before the database gets entries that the cluster
// may have discarded, or the log loses any.
func (d Dir) beginForce() error { return d.setMarker(d.forcingPath(), true) }

func (d Dir) forceBegun() bool { return vfs.Exists(d.forcingPath()) }

// forcedFromPath is the file with the generation that --force-new-cluster last replaced, in decimal.
func (d Dir) forcedFromPath() string { return filepath.Join(d.Path, "member", "forced-from") }

// predecessor returns the value of Disk.Predecessor. A restore makes a new directory, so a force is the later event.
func (d *Disk) predecessor() (*uint64, error) {
	text, _ := os.ReadFile(d.dir.forcedFromPath())
	if generation, err := strconv.ParseUint(string(text), 10, 64); err == nil {
		return &generation, nil
	}
	return offline.Predecessor(d.Store.ForEach)
}

// forcedBefore reports whether the last start had --force-new-cluster. It lets a start refuse a flag that was
// left set, which would remove the members added since. Asking those members is not enough: they may come up
// later than this one after a power failure, or may not have elected a leader yet after this one crashed.
func (d Dir) forcedBefore() bool {
	_, err := os.Stat(d.ForcedPath())
	return !errors.Is(err, fs.ErrNotExist)
}

// setMarker durably creates or deletes an empty file. It writes nothing if that is already done.
func (d Dir) setMarker(path string, present bool) error {
	if present == vfs.Exists(path) {
		return nil
	}
	var err error
	if present {
		err = os.WriteFile(path, nil, 0o600)
	} else {
		err = os.Remove(path)
	}
	if err = errors.Join(err, vfs.OS{}.SyncDir(filepath.Dir(path))); err != nil {
		return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
	}
	return nil
}

// reopenStore flushes and reopens the database, so that the start continues like any restart.
func (d *Disk) reopenStore(options store.Options, machine *node.Node) error {
	machine.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*CloseTimeout)
	defer cancel()
	if err := d.Store.Close(ctx); err != nil {
		return failure.Wrap(failure.Storage, "the database in "+d.dir.Path+" could not be written", err)
	}
	return d.openStore(options)
}

// forcedEntries returns the entries that make this member the only one.
func (d *Disk) forcedEntries(applied *apply.View) ([]*raftpb.Entry, error) {
	id, list, before := d.MemberID, applied.Members, applied.Leases.Cluster()
	self, _ := list.Get(id)
	f := forcing{index: applied.Index, term: max(d.State.HardState.GetTerm(), applied.Term) + 1}
	if self.Learner {
		f.change(member.Promote, id)
	}
	for _, m := range list.Members() {
		if m.ID != id {
			f.change(member.Remove, m.ID)
		}
	}
	generation := before.GetLineage()
	if !d.dir.forcedBefore() { // otherwise the flag was left set, and no data is lost
		// Derive the cluster generation from the wall clock, so that forcing a second member's data gives a
		// different one. If clock skew makes that generation the lower one, services refuse the second member
		// and log it instead of exiting.
		generation = max(generation+1, uint64(host.Now().UnixNano()))
	}
	entry := &journalv1.Entry{Version: apply.EntryVersion, Commands: []*journalv1.Command{
		{Command: &journalv1.Command_ViewChange{ViewChange: &journalv1.ViewChange{FromEpoch: before.GetEpoch(), Lineage: generation}}},
	}}
	data, err := entry.MarshalVT()
	f.add(raftpb.EntryNormal, data, err)
	return f.entries, f.err
}

// forcing builds the consecutive log entries that --force-new-cluster appends.
type forcing struct {
	index, term uint64
	entries     []*raftpb.Entry
	err         error
}

func (f *forcing) change(kind member.Kind, id uint64) {
	cc, err := member.ConfChange(kind, &journalv1.MemberContext{MemberId: id})
	if err != nil {
		f.err = errors.Join(f.err, err)
		return
	}
	typ, data, err := raftpb.MarshalConfChange(cc)
	f.add(typ, data, err)
}

func (f *forcing) add(typ raftpb.EntryType, data []byte, err error) {
	f.index++
	f.err = errors.Join(f.err, err)
	f.entries = append(f.entries, &raftpb.Entry{Type: typ.Enum(), Index: new(f.index), Term: new(f.term), Data: data})
}
