package etcddir

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// firstSegment is the only file of a WAL that etcdutl writes.
const firstSegment = "0000000000000000-0000000000000000.wal"

// InPlace is a data directory that etcdutl may have restored.
type InPlace struct {
	// Dir is --data-dir, and WALDir is --wal-dir or "".
	Dir, WALDir string
}

func (p InPlace) memberDir() string { return memberDirOf(p.Dir) }
func (p InPlace) etcdWAL() string   { return cmp.Or(p.WALDir, walDirOf(p.Dir)) }
func (p InPlace) logDir() string    { return cmp.Or(p.WALDir, logDirOf(p.Dir)) }
func (p InPlace) marker() string    { return filepath.Join(p.memberDir(), "converted") }

// The new database and log are staged on the file systems of the files that they replace.
func (p InPlace) stagedData() string { return filepath.Join(p.memberDir(), "converting") }
func (p InPlace) stagedLog() string  { return filepath.Join(p.etcdWAL(), "converting-log") }

// retired returns the name that etcd's WAL segment gets once the staged files are durable. That rename
// commits the conversion: after a crash before it the conversion starts over, and after a later crash it is
// completed.
func (p InPlace) retired() string { return filepath.Join(p.etcdWAL(), "retired") }

func (p InPlace) markConverted() error {
	return errors.Join(os.WriteFile(p.marker(), nil, 0o600), vfs.OS{}.SyncDir(p.memberDir()))
}

// Converted reports whether Convert or Replace has converted the directory.
func (p InPlace) Converted() bool { return vfs.Exists(p.marker()) }

// Pending reports whether Convert has work to do: etcdutl restored the directory and etcd has logged
// nothing in it since, or its conversion was interrupted.
func (p InPlace) Pending() bool {
	segments, _ := etcdwal.Segments(p.etcdWAL()) // an unreadable directory is refused later
	if len(segments) == 0 {
		return vfs.Exists(p.stagedData()) && (vfs.Exists(p.retired()) || p.Converted())
	}
	if !slices.Equal(segments, []string{firstSegment}) || !vfs.Exists(snapDirOf(p.Dir)) ||
		wal.Exists(vfs.OS{}, p.logDir()) || wal.Exists(vfs.OS{}, logDirOf(p.Dir)) {
		return false
	}
	log, err := etcdwal.Read(p.etcdWAL())
	return err == nil && writtenByEtcdutl(log)
}

// writtenByEtcdutl reports whether a WAL is as a restore leaves it: one entry of term 1 for each member,
// and a snapshot record that covers them. An election raises the term.
func writtenByEtcdutl(log *etcdwal.Log) bool {
	return log.HighestIndex > 0 && log.HardState.GetTerm() == 1 && log.LastSnapshot().Index == log.HighestIndex
}

// JustRestored reports whether a data directory has the database and the WAL that etcdutl wrote
// without --wal-dir, whatever else it has.
func JustRestored(dir string) bool {
	s := &source{dir: dir}
	if segments, _ := etcdwal.Segments(walDirOf(dir)); !slices.Equal(segments, []string{firstSegment}) {
		return false
	}
	if s.readLog(walDirOf(dir)) != nil || !writtenByEtcdutl(s.log) || s.openDatabase("db") != nil {
		return false
	}
	defer s.close()
	return s.index == s.log.HighestIndex
}

// Convert turns a Pending directory into a Holdfast data directory. It changes none of etcd's files
// until the new ones are durable, and can be repeated after a crash at any point.
func (p InPlace) Convert(ctx context.Context) error {
	lock, err := lockDir(p.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if !p.Pending() { // another process was faster
		return nil
	}
	steps := p.installSteps()
	if vfs.Exists(filepath.Join(p.etcdWAL(), firstSegment)) {
		s, err := openSource(p.Dir, p.etcdWAL())
		if err != nil {
			return err
		}
		defer s.close()
		steps = append(p.stageSteps(ctx, s), steps...)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return p.failed(err)
		}
	}
	return nil
}

// stageSteps returns the steps that build the new files and commit the conversion.
func (p InPlace) stageSteps(ctx context.Context, s *source) []func() error {
	return []func() error{
		func() error { return errors.Join(os.RemoveAll(p.stagedData()), os.RemoveAll(p.stagedLog())) },
		func() error { _, err := s.convert(ctx, p.stagedData(), p.stagedLog()); return err },
		func() error { return etcdwal.WritePlaceholder(p.etcdWAL()) }, // etcd ignores it while it has a segment
		func() error { return move(filepath.Join(p.etcdWAL(), firstSegment), p.retired()) },
	}
}

// installSteps returns the steps that replace etcd's files with the staged ones. Each is idempotent.
func (p InPlace) installSteps() []func() error {
	snapDir := snapDirOf(p.Dir)
	return []func() error{
		func() error {
			return move(filepath.Join(snapDirOf(p.stagedData()), "db"), filepath.Join(snapDir, "db"))
		},
		func() error { return vfs.OS{}.MkdirAll(p.logDir()) },
		func() error {
			return forEachFile(p.stagedLog(), func(name string) error {
				if filepath.Ext(name) == ".wal" { // the placeholder is already where etcd looks for it
					return nil
				}
				return move(filepath.Join(p.stagedLog(), name), filepath.Join(p.logDir(), name))
			})
		},
		p.markConverted,
		func() error {
			return forEachFile(snapDir, func(name string) error {
				if filepath.Ext(name) != ".snap" { // etcd's Raft snapshots hold only the member list
					return nil
				}
				return os.Remove(filepath.Join(snapDir, name))
			})
		},
		p.removeEtcdWAL,
		func() error { return os.RemoveAll(p.stagedData()) },
	}
}

// removeEtcdWAL keeps the directory, by which cluster managers recognize a member that has data.
func (p InPlace) removeEtcdWAL() error {
	preallocated := filepath.Join(p.etcdWAL(), "0.tmp")
	return errors.Join(os.RemoveAll(p.stagedLog()), os.RemoveAll(p.retired()), os.RemoveAll(preallocated), vfs.OS{}.SyncDir(p.etcdWAL()))
}

func (p InPlace) failed(err error) error {
	return classify(err, "the data directory "+p.Dir+" that etcdutl restored could not be converted")
}
