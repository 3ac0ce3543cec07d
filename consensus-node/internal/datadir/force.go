package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// forceNewCluster turns the directory into a cluster of this member alone, for use after the majority
// is permanently lost. Keys, leases and the cluster and member IDs are kept.
//
// Entries not known to be committed are dropped, with the exceptions of applyCommitted. Then committed
// entries of a new term are appended. They promote this member if it is a learner, remove all others,
// and install an empty lease-service membership with a higher epoch, which voids earlier lease
// decisions, and a new cluster generation, which makes services with newer state exit.
//
// The log is written before the database, so a crash leaves either the old state or the whole change.
func (d *Disk) forceNewCluster(options store.Options) error {
	if len(d.Bootstrap) > 0 || !d.bootstrapped() {
		return nil // nothing to force: the member starts as the flags say
	}
	if d.Meta.Index < d.State.Snapshot.Index {
		return nil // a snapshot was lost: the start will fail, and the log must stay unchanged
	}
	machine, err := offline.Open(d.Store)
	if err != nil {
		return d.dir.openError("database", err)
	}
	defer machine.Close()
	commit := max(d.State.HardState.GetCommit(), d.Meta.Index)
	if last := d.Log.LastIndex(); commit > last {
		return failure.New(failure.Storage, fmt.Sprintf(
			"--force-new-cluster: entry %d is committed, and the raft log in %s ends at %d: use the data of another member", commit, d.dir.Path, last))
	}
	if commit, err = d.applyCommitted(machine, commit); err != nil {
		return failure.Wrap(failure.Storage, "the log in "+d.dir.Path+" cannot be applied", err)
	}
	before := machine.State().Generation()
	forced, err := d.forcedEntries(machine, commit)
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
	return d.reopenStore(options, machine)
}

// forcedFromPath is the file with the generation that --force-new-cluster last replaced, in decimal.
func (d Dir) forcedFromPath() string { return filepath.Join(d.Path, "member", "forced-from") }

// predecessor returns the value of Disk.Predecessor. A restore makes a new directory, so a force is the later event.
func (d *Disk) predecessor() (*uint64, error) {
	text, _ := os.ReadFile(d.dir.forcedFromPath())
	if generation, err := strconv.ParseUint(string(text), 10, 64); err == nil {
		return &generation, nil
	}
	return restore.Predecessor(d.Store.ForEach)
}

// forcedBefore reports whether the last start had --force-new-cluster. It lets a start refuse a flag that was
// left set, which would remove the members added since. Asking those members is not enough: they may come up
// later than this one after a power failure, or may not have elected a leader yet after this one crashed.
func (d Dir) forcedBefore() bool {
	_, err := os.Stat(d.ForcedPath())
	return !errors.Is(err, fs.ErrNotExist)
}

// recordForce records for the next start whether this one has the flag.
func (d Dir) recordForce(force bool) error {
	if force == d.forcedBefore() {
		return nil
	}
	var err error
	if force {
		err = os.WriteFile(d.ForcedPath(), nil, 0o600)
	} else {
		err = os.Remove(d.ForcedPath())
	}
	if err = errors.Join(err, vfs.OS{}.SyncDir(filepath.Dir(d.ForcedPath()))); err != nil {
		return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
	}
	return nil
}

// applyCommitted applies the committed entries, drops the others and returns the last applied index.
// Entries after commit also count as committed while this member is the only voter: its own log is
// the quorum then, and the commit index is written later than the acknowledged entries. So do those
// that a follower may have acknowledged before the leader committed them.
func (d *Disk) applyCommitted(machine *node.Node, commit uint64) (uint64, error) {
	base := d.State.Snapshot.Index
	commit += uint64(upToLastWriteID(d.State.Entries[commit-base:]))
	if err := machine.Apply(d.State.Entries[:commit-base]); err != nil {
		return 0, err
	}
	for ; commit < d.Log.LastIndex(); commit++ {
		self, _ := machine.Members().Get(d.MemberID)
		voters, _ := machine.Members().Voters()
		if voters != 1 || self.ID == 0 || self.Learner {
			break
		}
		if err := machine.Apply(d.State.Entries[commit-base : commit-base+1]); err != nil {
			return 0, err
		}
	}
	d.State.Entries = d.State.Entries[:commit-base]
	return commit, nil
}

// upToLastWriteID counts the entries up to the last one with a write that a follower may have answered. No such
// write follows a change of the membership that is not committed.
func upToLastWriteID(entries []*raftpb.Entry) (count int) {
	for i, e := range entries {
		var content journalv1.Entry
		if e.GetType() != raftpb.EntryNormal || content.UnmarshalVTUnsafe(e.GetData()) != nil {
			break
		}
		if slices.ContainsFunc(content.GetCommands(), func(c *journalv1.Command) bool { return c.WriteId != nil }) {
			count = i + 1
		}
	}
	return count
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
func (d *Disk) forcedEntries(machine *node.Node, commit uint64) ([]*raftpb.Entry, error) {
	id, list, before := d.MemberID, machine.Members(), machine.State().Leases.Cluster()
	self, ok := list.Get(id)
	switch {
	case list.IsRemoved(id):
		return nil, d.dir.RemovedError(id)
	case len(list.Members()) > 1 && d.dir.forcedBefore():
		return nil, refuse("--force-new-cluster was also set at the last start, and would now leave one of %d "+
			"members: remove the flag, or remove %s first if the majority is permanently lost", len(list.Members()), d.dir.ForcedPath())
	case !ok:
		return nil, refuse("--force-new-cluster: member %x has not applied the entry that adds it to the cluster: use the data of another member", id)
	}
	f := forcing{index: commit, term: d.State.HardState.GetTerm() + 1}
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
