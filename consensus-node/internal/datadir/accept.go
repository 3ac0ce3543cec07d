package datadir

import (
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// prepareAccept makes a database whose changed content the operator accepts the only source of the data. Other members
// have the original content, and so do the log's entries, which a new member would replay.
func (d *Disk) prepareAccept(force bool) error {
	path := d.dir.DatabasePath()
	if !store.Accepts(path) {
		return nil
	}
	members := 0
	meta, err := store.ReadMeta(path)
	if err == nil {
		err = store.ReadRows(path, schema.Members, func(_, _ []byte) error { members++; return nil })
	}
	switch {
	case err != nil:
		return d.dir.openError("database", err)
	case members > 1 && !force:
		return refuse("%s.accept would make this member differ from the others: delete that file and replace this member or, "+
			"if no member has intact data, add --force-new-cluster", path)
	case meta.Index <= d.State.Snapshot.Index || meta.Index > d.Log.LastIndex(): // the start reports the latter
		return nil
	}
	covered := meta.Index - d.State.Snapshot.Index
	record := wal.SnapshotRecord{Index: meta.Index, Term: d.State.Entries[covered-1].GetTerm(), ConfState: meta.ConfState}
	if err := d.Log.RecordSnapshot(record); err != nil {
		return d.dir.openError("raft log", err)
	}
	d.State.Snapshot, d.State.Entries = record, d.State.Entries[covered:]
	return nil
}
