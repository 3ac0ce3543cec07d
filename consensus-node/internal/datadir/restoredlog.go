package datadir

import (
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcddir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// A restore writes a database and a log. If only the database is put in place, the member finds the
// log of its earlier data, whose entries would undo the restore. This file detects that.

// logElsewhere names the directory of a restored log that is not in the data directory.
const logElsewhere = "the restore's --wal-dir"

// checkEtcdutlLog refuses a directory in which etcdutl has left a WAL that ConvertRestored could not use.
func (d Dir) checkEtcdutlLog() error {
	if !etcddir.JustRestored(d.Path) {
		return nil
	}
	if d.WALDir == "" || sameDir(d.WALDir, d.defaultLogDir()) || sameDir(d.WALDir, d.defaultEtcdWALDir()) {
		if !d.HasLog() {
			return nil
		}
		return d.errOldLog("")
	}
	if !d.HasLog() && d.etcdWALDir() != d.WALDir {
		return refuse("data directory %s was restored without --wal-dir: move the files in %s into %s, and start again",
			d.Path, d.defaultEtcdWALDir(), d.WALDir)
	}
	return d.errOldLog(d.defaultEtcdWALDir())
}

// checkRestoredLog refuses a restored database whose log is not the one that the restore wrote. Call
// it with the database closed.
func (d *Disk) checkRestoredLog() error {
	meta, restored := d.dir.readRestored()
	if restored && (meta.Index != d.State.Snapshot.Index || restore.WroteOtherLog(d.dir.Path, d.State.Metadata)) {
		return d.dir.errOldLog(logElsewhere)
	}
	return nil
}

// readRestored reports whether the database was restored and has applied nothing since. Only such a
// database has keys in the first term, which has no leader.
func (d Dir) readRestored() (_ store.Meta, restored bool) {
	meta, err := store.ReadMeta(d.DatabasePath())
	if err != nil || meta.Term != BootstrapTerm { // opening the database reports an error
		return meta, false
	}
	revision, _ := store.ReadRevision(d.DatabasePath())
	return meta, revision > 1
}

// JustRestored reports whether the directory was restored, and its member has seen no election since. The member must
// not be running.
func (d Dir) JustRestored() bool {
	meta, restored := d.readRestored()
	if !restored {
		return false
	}
	log, err := wal.Salvage(d.logFS(), d.LogDir(), wal.SnapshotRecord{Index: meta.Index, Term: meta.Term})
	return err == nil && log.HardState.GetTerm() == BootstrapTerm // Open reports an error
}

// errOldLog returns the error for a log from before a restore. restoredLog names the directory with the
// restored log, or is "" if that need not be moved.
func (d Dir) errOldLog(restoredLog string) error {
	then := ""
	if restoredLog != "" {
		then = fmt.Sprintf(" move the files in %s into %s,", restoredLog, d.LogDir())
	}
	return refuse("data directory %s was restored, but %s still has the log from before the restore, which would "+
		"undo it: move the files in %[2]s elsewhere,%s and start again", d.Path, d.LogDir(), then)
}
