package datadir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcddir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const migrateHint = `stop etcd, run "holdfast migrate data-dir --from %s --data-dir %s" ` +
	`(with --from-wal-dir if etcd has a --wal-dir), and start with that --data-dir`

// Default returns the directory of the named member if --data-dir is not set. That is etcd's default
// directory if etcdutl restored it or it was converted in place, and Holdfast's own default holds no member.
func (d Dir) Default(name string) Dir {
	d.Path, d.EtcdDefault = name+".holdfast", name+".etcd"
	etcd := d.inPlace(d.EtcdDefault)
	if !vfs.Exists(filepath.Join(d.Path, "member")) && (etcd.Converted() || etcd.Pending()) {
		d.Path, d.EtcdDefault = d.EtcdDefault, ""
	}
	return d
}

// checkEtcdDefault refuses to use the default directory if etcd's default has data that may be newer: etcdutl has
// restored it, or a member has written to it later.
func (d Dir) checkEtcdDefault() error {
	if d.EtcdDefault == "" {
		return nil
	}
	etcd, own := Dir{Path: d.EtcdDefault}, d.data()
	later := own.database && d.inPlace(etcd.Path).Converted() && etcd.data().modifiedNs > own.modifiedNs
	if !later && !d.inPlace(etcd.Path).Pending() {
		return nil
	}
	return refuse("--data-dir is not set, and both %s and %s have data: set --data-dir %[2]s to use what was "+
		"restored or converted there, or --data-dir %[1]s to ignore it",
		logging.ShellWord(d.Path), logging.ShellWord(etcd.Path))
}

// HasMember reports whether the directory determines the member's identity: it holds a Raft log,
// or will after ConvertRestored.
func (d Dir) HasMember() bool { return d.HasLog() || d.inPlace(d.Path).Pending() }

func (d Dir) inPlace(path string) etcddir.InPlace {
	return etcddir.InPlace{Dir: path, WALDir: d.WALDir}
}

// ConvertRestored converts a directory that "etcdutl snapshot restore" created, and does nothing
// to any other. Call it before Check and Open, which refuse such a directory.
func (d Dir) ConvertRestored(ctx context.Context, log *slog.Logger) error {
	if !d.inPlace(d.Path).Pending() {
		return nil
	}
	log.Info("converting the data directory that etcdutl restored", "path", d.Path)
	return d.inPlace(d.Path).Convert(ctx)
}

// checkUnused refuses to create a new member in the directory if that would hide existing data. The
// directory must hold no Raft log of ours.
func (d Dir) checkUnused(name string) error {
	dir, etcdDefault, etcd := logging.ShellWord(d.Path), logging.ShellWord(d.EtcdDefault), Dir{Path: d.EtcdDefault}
	_, err := store.ReadMeta(d.DatabasePath())
	byEtcd := vfs.Exists(d.etcdWALDir()) || errors.Is(err, store.ErrForeign)
	switch {
	case byEtcd && d.WALDir != "": // which cannot be converted in place
		return refuse("data directory %s was written by etcd: "+migrateHint,
			dir, dir, logging.ShellWord(d.migrationTarget(name)))
	case byEtcd: // in place comes first, because in a container a copy beside the directory may be outside the volume
		return refuse("data directory %s was written by etcd: stop etcd, and run "+
			`"holdfast migrate data-dir --from %[1]s --in-place"; to convert a copy instead, `+migrateHint,
			dir, dir, logging.ShellWord(d.migrationTarget(name)))
	case vfs.Exists(filepath.Join(d.Path, "snap", "db")):
		return refuse("%s is the member folder of a data directory: set --data-dir to %s",
			dir, logging.ShellWord(filepath.Join(d.Path, "..")))
	case d.EtcdDefault == "":
		return nil
	case etcd.HasLog():
		return refuse("--data-dir is not set and %s holds a Holdfast member: set --data-dir %s to use it, or --data-dir %s to start empty",
			etcdDefault, etcdDefault, dir)
	case vfs.Exists(etcd.DatabasePath()) || vfs.Exists(etcd.etcdWALDir()):
		return refuse("--data-dir is not set and etcd's data directory %s exists, which Holdfast does not read: "+migrateHint+
			"; to start empty instead, set --data-dir %s", etcdDefault, etcdDefault, dir, dir)
	}
	return nil
}

// migrationTarget suggests a new directory next to this one.
func (d Dir) migrationTarget(name string) string {
	if target := filepath.Join(d.Path, "..", name+".holdfast"); target != filepath.Clean(d.Path) {
		return target
	}
	return filepath.Clean(d.Path) + ".new"
}

// checkEtcdVisit returns an error if etcd was started on this Holdfast directory and may have changed its
// database. Call it with the log locked and the database closed. logIsWhole reports whether the log still
// begins at its first entry.
//
// etcd ignores our log, starts one of its own at index 1, and skips its entries up to the index that
// the database has applied. Until it gets that far the directory is safe to use. From then on etcd
// mixes its own entries into the database, and the start is refused.
func (d Dir) checkEtcdVisit(logIsWhole bool, log *slog.Logger) error {
	walDir := d.etcdWALDir()
	if !vfs.Exists(walDir) {
		return nil
	}
	meta, err := store.ReadMeta(d.DatabasePath())
	if errors.Is(err, store.ErrForeign) { // etcd created the database
		return d.errMixed(logIsWhole)
	}
	if err != nil {
		return nil //nolint:nilerr // opening the database reports it, or creates it
	}
	last, err := lastEtcdIndex(walDir)
	if err != nil {
		return failure.Wrap(failure.Config, "etcd was started on "+d.Path+", and its WAL cannot be read to check what it changed", err)
	}
	if last >= meta.Index && meta.Index > 0 {
		return d.errMixed(logIsWhole)
	}
	log.Warn("etcd was started on this data directory but applied nothing; its WAL is not used and can be deleted", "path", walDir)
	return nil
}

// lastEtcdIndex returns the highest Raft index in etcd's WAL, or 0 if it has no entries.
func lastEtcdIndex(walDir string) (uint64, error) {
	log, err := etcdwal.Read(walDir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return log.HighestIndex, nil
}

func (d Dir) errMixed(logIsWhole bool) error {
	const found = "etcd was started on the Holdfast data directory %s and may have written to its database: "
	if logIsWhole {
		return refuse(found+"move %s and %s out of it and start again; Holdfast then rebuilds the database from its own log, "+
			"with every write that Holdfast acknowledged and none of etcd's writes", d.Path, d.etcdWALDir(), d.DatabasePath())
	}
	return refuse(found+"if other members are healthy, remove this member and add it again with an empty --data-dir; otherwise "+
		`copy %s to another directory and pass that copy to "holdfast snapshot restore --skip-hash-check", `+
		`which LOSES the newest writes, those that are only in a log ("holdfast log dump" lists Holdfast's)`,
		d.Path, d.DatabasePath())
}
