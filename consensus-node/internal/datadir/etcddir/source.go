package etcddir

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// indexShift is added to each of etcd's log indexes.
const indexShift = 1

// Remedies for a directory that cannot be converted. etcd 3.4 records its index only with a write.
const (
	settleHint = "start etcd on all members, stop its clients, put any key, wait until \"etcdctl endpoint status --cluster\" shows one applied index, " +
		"stop etcd with SIGTERM and convert all members again " +
		"(where --in-place has succeeded, first replace the folder member with etcd-original/member)"
	snapshotHint = `save a snapshot from a running etcd member and use "holdfast snapshot restore"`
)

// source is an open data directory of etcd. Its shared lock on the database keeps etcd from starting.
type source struct {
	dir      string
	path     string // of database
	database *store.Foreign
	log      *etcdwal.Log
	// index and term identify the last entry in the database, and last is the last index in it or the WAL.
	index, term, last uint64
	// version is the cluster version in the database, or "". members is the membership at index.
	version string
	members *member.List
	// v2 is nil for a release that does not read its v2 store.
	v2 *v2Store
}

// openSource reads the directory as etcd would at its next start. The caller must close the source.
func openSource(dir, walDir string) (*source, error) {
	s := &source{dir: dir}
	if err := s.openDatabase("db"); err != nil {
		return nil, err
	}
	err := s.readLog(walDir)
	if err == nil {
		err = s.useReceivedSnapshot()
	}
	if err == nil {
		err = s.selectEntries()
	}
	if err == nil {
		err = s.readMembers()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *source) close() {
	if s.database != nil {
		_ = s.database.Close() // read-only
	}
}

// openDatabase replaces the source's database with the named file.
func (s *source) openDatabase(name string) error {
	path := filepath.Join(snapDirOf(s.dir), name)
	database, err := store.OpenForeign(path)
	switch {
	case errors.Is(err, store.ErrInUse):
		return refuse("%s is in use by a running member: stop it first", s.dir)
	case errors.Is(err, fs.ErrNotExist):
		return refuse("%s is not a complete data directory of etcd: %s does not exist", s.dir, path)
	case err != nil:
		return s.unreadable(err)
	}
	index, err := database.Get(schema.Meta, apply.ConsistentIndexKey)
	s.close()
	s.database, s.path, s.index = database, path, 0
	if len(index) == binary.Size(s.index) {
		s.index = binary.BigEndian.Uint64(index)
	} else if err != nil || index != nil {
		s.close()
		return s.unreadable(errors.Join(err, fmt.Errorf("%s has no valid consistent index", path)))
	}
	return nil
}

func (s *source) readLog(walDir string) (err error) {
	s.log, err = etcdwal.Read(walDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return refuse("%s holds no WAL, and the database alone may lack acknowledged writes: if etcd ran with --wal-dir, set --from-wal-dir to it", walDir)
	case err != nil:
		return s.unreadable(err)
	}
	return nil
}

// useReceivedSnapshot switches to a snapshot that etcd received from its leader and had not yet
// installed.
func (s *source) useReceivedSnapshot() error {
	newest := s.log.LastSnapshot().Index
	if newest <= s.index {
		return nil
	}
	return s.openDatabase(fmt.Sprintf("%016x.snap.db", newest))
}

// selectEntries finds the entries that follow the database, and checks that none is missing.
func (s *source) selectEntries() error {
	var found bool
	if s.term, found = s.log.Term(s.index); !found {
		return s.unreadable(fmt.Errorf("the database is at entry %d, which the WAL does not have", s.index))
	}
	last, _ := s.log.Last()
	s.last = max(s.index, last)
	if next := s.log.FirstMissing(s.index + 1); next <= max(s.last, s.log.HardState.GetCommit()) {
		return s.unreadable(fmt.Errorf("entry %d is in neither the database nor the WAL", next))
	}
	return nil
}

// readMembers takes the membership from where etcd would. Before 3.6 that is the v2 store, and the
// database's copy can be stale: a restore by 3.4 leaves the old cluster's members in it.
func (s *source) readMembers() error {
	version, versionErr := s.database.Get(schema.Cluster, member.VersionKey)
	members, membersErr := member.Read(s.database.Rows)
	removed, removedErr := member.ReadRemoved(s.database.Rows)
	if err := cmp.Or(versionErr, membersErr, removedErr); err != nil {
		return s.unreadable(err)
	}
	s.version, s.members = string(version), member.NewList(members, removed, member.Version{})
	// A restore by 3.4 also keeps the old cluster's version, but its snapshot record has no members.
	snapshot := s.log.LastSnapshot()
	if s.version == "3.4.0" || s.version == "3.5.0" || len(snapshot.Members) == 0 && (snapshot.Index > 0 || s.version < "3.6") {
		var err error
		if s.v2, err = s.readV2Store(); err != nil {
			return s.unreadable(err)
		}
		s.members = s.v2.members
	}
	return nil
}

// convert writes the converted member into the data directory target, with its log in logDir if that
// is set.
func (s *source) convert(ctx context.Context, target, logDir string) (Result, error) {
	plan := restore.Plan{Snapshot: s.path, Dir: target, LogDir: logDir, Self: s.log.MemberID, Members: s.members.Members()}
	r := &replay{source: s, olderRelease: s.version != "3.7.0", v2Store: s.v2 != nil}
	restored, err := restore.Continue(ctx, plan, s.database, restore.Origin{
		ClusterID: s.log.ClusterID, Index: s.index + indexShift, Term: s.term, Removed: s.members.Removed(), Replay: r.run,
	})
	result := Result{Result: restored, Applied: r.applied, Uncommitted: int(s.last-s.index) - r.applied}
	if s.v2 != nil {
		result.DiscardedV2Keys = len(s.v2.keys)
	}
	return result, err
}

func (s *source) unreadable(err error) error {
	return refuse("etcd's data directory %s cannot be read: %s; fix that, or %s", s.dir, err, snapshotHint)
}

func refuse(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...))
}
