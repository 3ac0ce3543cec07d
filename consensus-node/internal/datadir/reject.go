package datadir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// errRejected marks data that is intact, but that the cluster must not use.
var errRejected = errors.New("keep the data directory until you no longer need it, remove this member from the cluster and add it again " +
	"with an empty --data-dir, or start it with --auto-membership, which does that")

func (d Dir) rejectedPath() string { return filepath.Join(d.Path, "member", "rejected") }
func (d Dir) disownedPath() string { return filepath.Join(d.Path, "member", "disowned") }
func (d Dir) foundedPath() string  { return filepath.Join(d.Path, "member", "founded") }

// Founded reports whether the member began a new cluster in this directory under a release that has Disown.
func (d Dir) Founded() bool { return vfs.Exists(d.foundedPath()) }

// recordFounded makes Founded true. Call it before the first entries are written.
func (d Dir) recordFounded() error {
	if err := d.record(d.foundedPath(), "this member began a new cluster here", nil); err != nil {
		return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
	}
	return nil
}

// Reject records that the member must not run on this data, and returns the error with which it exits. The record
// is needed because only some states of the cluster reveal the cause, and a restart could miss them.
func (d Dir) Reject(cause string) error {
	return d.record(d.rejectedPath(), cause, d.rejection(cause))
}

// Disown is like Reject, for a member that has started empty although it belongs to another cluster. Its flags do
// not lead to that cluster, so --auto-membership cannot replace it.
func (d Dir) Disown(cause string) error { return d.record(d.disownedPath(), cause, d.disowned(cause)) }

// record writes the cause of verdict to a file, and returns verdict.
func (d Dir) record(path, cause string, verdict error) error {
	if err := d.CheckPins(); err != nil { // the cause is not about the data that is there now
		return err
	}
	err := os.WriteFile(path, []byte(cause+"\n"), 0o600)
	if err == nil {
		err = vfs.OS{}.SyncDir(filepath.Dir(path))
	}
	return errors.Join(verdict, err)
}

func (d Dir) disowned(cause string) error {
	paths := filepath.Join(d.Path, "member")
	if d.WALDir != "" {
		paths += " and the files in " + d.WALDir
	}
	// The data is moved last: an empty member with the old flags would form a cluster again.
	return refuse("%s. The only copy of every write that this member has accepted since then is in %s: "+
		"if it returns to that cluster, clients lose those writes. First stop any supervisor that restarts it. "+
		`To keep its data as a separate cluster, run "etcdctl member remove" on the running cluster, and start `+
		"this member once with --force-new-cluster. To return with its earlier data, put that in place of these "+
		`files. To return without, run "etcdctl member remove" and "etcdctl member add" on the running cluster, `+
		"give this member the printed settings, including --initial-cluster-state=existing, and only then move "+
		"these files away and start it. If it has never lost its data, stop the members of that cluster, "+
		"delete %s and start it", cause, paths, d.disownedPath())
}

func (d Dir) rejection(cause string) error {
	return failure.Wrap(failure.Storage, cause, fmt.Errorf("%w; to continue from the data in %s instead, stop the other members and use --force-new-cluster",
		errRejected, d.Path))
}

// checkRejected repeats the error of an earlier Reject or Disown, and refuses the data of an unfinished force.
func (d Dir) checkRejected() error {
	if d.forceBegun() {
		return d.rejection("a start with --force-new-cluster was interrupted, so this member cannot return to its cluster")
	}
	if cause, err := os.ReadFile(d.disownedPath()); err == nil {
		return d.disowned(cmp.Or(strings.TrimSpace(string(cause)), "this member of another cluster has started empty"))
	}
	cause, err := os.ReadFile(d.rejectedPath())
	if err != nil {
		return nil //nolint:nilerr // there is no record, or opening the log reports the same error
	}
	return d.rejection(cmp.Or(strings.TrimSpace(string(cause)), "the cluster has rejected this member's data"))
}

// clearRejected deletes the records, once the data is that of a new generation.
func (d Dir) clearRejected() error {
	for _, path := range []string{d.rejectedPath(), d.disownedPath()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
		}
	}
	return nil
}

// RejectedWarnings returns a warning for each set-aside directory with rejected data, which may have writes that
// exist nowhere else.
func (d Dir) RejectedWarnings() (warnings []string) {
	for _, path := range d.SetAsidePaths() {
		if cause, err := os.ReadFile(Dir{Path: path}.rejectedPath()); err == nil {
			text := fmt.Sprintf("delete %s when you no longer need it; it was set aside because %s", path, bytes.TrimSpace(cause))
			warnings = append(warnings, strings.ToValidUTF8(text, "?"))
		}
	}
	return warnings
}
