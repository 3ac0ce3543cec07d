package datadir

import (
	"cmp"
	"errors"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// openLog opens the Raft log. For --force-new-cluster it first rebuilds one that is damaged or does not match the
// database, which is usual in a copy of a running member's directory.
func (d Dir) openLog(opts Options) (*wal.Log, *wal.State, error) {
	log, state, err := wal.Open(d.logFS(), d.LogDir(), opts.Log)
	_, damaged := errors.AsType[*wal.DamageError](err)
	if err != nil && (!damaged || !opts.Force) {
		return nil, nil, d.openError("raft log", err)
	}
	if database, ok := d.rebuildBase(); ok {
		if err := d.checkOwnLog(database, state, opts.Force); err != nil {
			if !damaged {
				err = errors.Join(err, log.Close())
			}
			return nil, nil, err
		}
		if opts.Force && (damaged || !d.matches(state, database)) {
			if err := d.rebuildLog(log, database, opts); err != nil {
				return nil, nil, err
			}
			log, state, err = wal.Open(d.logFS(), d.LogDir(), opts.Log)
		}
	} else if damaged { // the log's error would advise the force that is running
		if damage := d.databaseDamage(); damage != nil {
			return nil, nil, d.openError("database", damage)
		}
	}
	if err != nil {
		return nil, nil, d.openError("raft log", err)
	}
	return log, state, nil
}

// checkOwnLog refuses a log that is not the database's. A force reads the log again, because it may be damaged.
func (d Dir) checkOwnLog(database wal.SnapshotRecord, log *wal.State, force bool) error {
	if force {
		log = offline.IntactLog(d.logFS(), d.LogDir())
	}
	rows := func(bucket string, fn func(key, value []byte) error) error {
		return store.ReadRows(d.DatabasePath(), bucket, fn)
	}
	err := offline.CheckLog(store.Meta{Index: database.Index, Term: database.Term}, rows, log)
	if !errors.Is(err, offline.ErrOtherLog) || d.databaseDamage() != nil {
		return nil //nolint:nilerr // opening the database reports its errors
	}
	return refuse("%s cannot be used with the raft log in %s: %v; set --wal-dir to the log that this database last "+
		"ran with; if that is lost, replace this member or, %s", d.DatabasePath(), d.LogDir(), err, restoreAloneHint)
}

// rebuildBase returns the position of the database. ok is false if it is empty or unreadable, or if a restore or etcd
// has written it. Open has better advice for those.
func (d Dir) rebuildBase() (_ wal.SnapshotRecord, ok bool) {
	meta, restored := d.readRestored()
	position := wal.SnapshotRecord{Index: meta.Index, Term: meta.Term, ConfState: meta.ConfState}
	return position, meta.Index > 0 && !restored && d.etcdWALDir() == ""
}

// matches reports whether an intact log continues the database, or a received snapshot that will replace it.
func (d Dir) matches(log *wal.State, database wal.SnapshotRecord) bool {
	base := log.Snapshot
	switch {
	case database.Index < base.Index:
		return vfs.Exists(raftnode.IncomingSnapshot(d.SnapDir(), base.Index))
	case max(database.Index, log.HardState.GetCommit()) > base.Index+uint64(len(log.Entries)):
		return false
	case database.Index == base.Index:
		return database.Term == base.Term
	}
	return database.Term == log.Entries[database.Index-base.Index-1].GetTerm()
}

// rebuildLog closes opened, unless that is nil, and replaces the log with its entries that continue the database. It
// changes nothing unless the database is intact and has the log's member.
func (d Dir) rebuildLog(opened *wal.Log, database wal.SnapshotRecord, opts Options) error {
	if opened != nil {
		if err := opened.Close(); err != nil {
			return d.openError("raft log", err)
		}
	}
	if d.forcedBefore() {
		return refuse("the raft log in %s is damaged or does not match the database, and --force-new-cluster was also "+
			"set at the last start: to continue from the intact data, which may lack the last writes, remove %s",
			d.LogDir(), d.ForcedPath())
	}
	intact, err := store.OpenForeign(d.DatabasePath())
	if err != nil {
		return d.openError("database", err)
	}
	members, err := member.Read(intact.Rows)
	if err := cmp.Or(err, intact.Close()); err != nil {
		return d.openError("database", err)
	}
	salvaged, err := wal.Salvage(d.logFS(), d.LogDir(), database)
	if err != nil {
		return d.openError("raft log", err)
	}
	id := salvaged.Metadata.NodeID
	if !slices.ContainsFunc(members, func(m member.Member) bool { return m.ID == id }) {
		return refuse("the raft log in %s belongs to member %x, which the database does not list: %s",
			d.LogDir(), id, restoreAloneHint)
	}
	if err := d.beginForce(); err != nil {
		return err
	}
	if err := wal.Rebuild(d.logFS(), d.LogDir(), &salvaged.State, opts.Log); err != nil {
		return d.openError("raft log", err)
	}
	opts.Store.Logger.Warn("the raft log was damaged or did not match the database, as in a copy of a running member: "+
		"continuing from the database and the intact entries after it; "+
		"delete the old segments when you no longer need them",
		"database_index", database.Index, "entries", len(salvaged.Entries), "later_entries_lost", salvaged.Incomplete,
		"old_segments", d.LogDir()+"/*"+wal.ReplacedSuffix)
	return nil
}

// restoreAloneHint is the last resort for a database without a usable log.
const restoreAloneHint = `to continue without the writes in its own log, copy the file member/snap/db to another ` +
	`directory, and pass that copy to "holdfast snapshot restore --skip-hash-check"`
