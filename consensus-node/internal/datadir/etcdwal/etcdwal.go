// Package etcdwal reads etcd's write-ahead log, and writes the placeholder that stands in for it in a
// Holdfast directory. It never changes or locks a file of etcd.
//
// A WAL is a directory of segments named SEQUENCE-INDEX.wal. A segment is a series of frames,
// followed by zeros if it is the last one. A frame is a little-endian length of 8 bytes, a record,
// and padding to a multiple of 8 bytes. A record is a protobuf message with a type, a checksum and a
// payload. The checksum is a CRC-32C over all payloads so far, across segments.
//
// etcd's own package is not used: it registers metrics under names that Holdfast exports, and it
// takes a zeroed sector or a corrupt length in the middle of the last segment for the end of the log.
package etcdwal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// ErrDamaged is wrapped by errors for a WAL that is corrupt or incomplete.
var ErrDamaged = errors.New("the WAL is damaged")

// Log describes a WAL. Its entries stay in the files, and ForEach reads them one at a time.
type Log struct {
	ClusterID, MemberID uint64
	// HardState is the last one written. Its commit index can lag, because etcd does not sync it.
	HardState *raftpb.HardState
	// Snapshots are the snapshot records, in the order of writing.
	Snapshots []Snapshot
	// Reconfigured are the member IDs in all membership changes, including those that a later leader
	// overwrote.
	Reconfigured []uint64
	// HighestIndex is the highest index of any entry in the files, including overwritten ones.
	HighestIndex uint64

	dir string
	// runs are the entries that were not overwritten, in ascending order. entryRecords counts all entries.
	runs         []run
	entryRecords uint64
}

// Snapshot records that a database covered the log up to Index.
type Snapshot struct {
	Index, Term uint64
	// Members are the IDs of the voters and learners at Index. etcd before 3.5 records none.
	Members []uint64
}

// Read verifies and describes the WAL in dir. It ignores a last write that a crash tore, because
// etcd never acknowledged it. The error matches fs.ErrNotExist if dir has no segments, and
// ErrDamaged for any other invalid record.
func Read(dir string) (*Log, error) {
	log := &Log{HardState: &raftpb.HardState{}, dir: dir}
	if err := readRecords(dir, log.add); err != nil {
		return nil, err
	}
	if log.MemberID == 0 {
		return nil, fmt.Errorf("%w: %s has no member ID", ErrDamaged, dir)
	}
	return log, nil
}

// Segments returns the names of the segments in dir, oldest first. The error matches fs.ErrNotExist
// if there are none.
func Segments(dir string) (names []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".wal") && file.Name() != placeholderName {
			names = append(names, file.Name())
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("no WAL segment in %s: %w", dir, fs.ErrNotExist)
	}
	return names, nil
}

// Term returns the term of the entry or snapshot record at index, and whether the log has one.
func (l *Log) Term(index uint64) (uint64, bool) {
	for _, snapshot := range l.Snapshots {
		if snapshot.Index == index {
			return snapshot.Term, true
		}
	}
	return l.entryTerm(index)
}

// LastSnapshot returns the newest snapshot record that the commit index has reached. etcd ignores a
// later one, which a crash left before the snapshot took effect.
func (l *Log) LastSnapshot() (last Snapshot) {
	for _, snapshot := range l.Snapshots {
		if snapshot.Index > last.Index && snapshot.Index <= l.HardState.GetCommit() {
			last = snapshot
		}
	}
	return last
}

// errWrongType reports a corrupt record type, which the checksum does not cover.
var errWrongType = errors.New("the payload does not match the record's type")

func (l *Log) add(r record) error {
	switch r.kind {
	case recordMetadata:
		return l.addMetadata(r.payload)
	case recordEntry:
		return l.addEntry(r.payload)
	case recordHardState:
		return l.addHardState(r.payload)
	case recordSnapshot:
		return l.addSnapshot(r.payload)
	}
	return fmt.Errorf("unknown record type %d", r.kind)
}

func (l *Log) addMetadata(payload []byte) error {
	metadata := &pb.Metadata{}
	if err := proto.Unmarshal(payload, metadata); err != nil {
		return err
	}
	if l.MemberID != 0 && (metadata.GetNodeID() != l.MemberID || metadata.GetClusterID() != l.ClusterID) {
		return errors.New("the member or cluster ID differs from that in an earlier record")
	}
	l.ClusterID, l.MemberID = metadata.GetClusterID(), metadata.GetNodeID()
	return nil
}

func (l *Log) addHardState(payload []byte) error {
	if err := proto.Unmarshal(payload, l.HardState); err != nil {
		return err
	}
	if l.HardState.GetTerm() == 0 || len(l.HardState.ProtoReflect().GetUnknown()) > 0 {
		return errWrongType
	}
	return nil
}

func (l *Log) addEntry(payload []byte) error {
	entry := &raftpb.Entry{}
	if err := proto.Unmarshal(payload, entry); err != nil {
		return err
	}
	if entry.GetType() != raftpb.EntryNormal && len(entry.GetData()) == 0 || len(entry.ProtoReflect().GetUnknown()) > 0 {
		return errWrongType
	}
	l.HighestIndex = max(l.HighestIndex, entry.GetIndex())
	if change := (&raftpb.ConfChange{}); entry.GetType() == raftpb.EntryConfChange {
		if err := proto.Unmarshal(entry.GetData(), change); err != nil {
			return err
		}
		l.Reconfigured = append(l.Reconfigured, change.GetNodeId())
	}
	l.appendEntry(entry.GetIndex(), entry.GetTerm())
	return nil
}

func (l *Log) addSnapshot(payload []byte) error {
	const indexField, termField, membersField = 1, 2, 3
	message := inMemory(payload)
	values, err := message.fields(span{0, message.size})
	if err != nil {
		return err
	}
	conf := &raftpb.ConfState{}
	if err := proto.Unmarshal(message.load(values[membersField].bytes), conf); err != nil {
		return err
	}
	snapshot := Snapshot{Index: values[indexField].number, Term: values[termField].number, Members: slices.Concat(conf.GetVoters(), conf.GetLearners())}
	// A snapshot is committed, so an entry that conflicts with it never will be, nor any after it.
	if term, found := l.entryTerm(snapshot.Index); found && term != snapshot.Term {
		l.truncate(snapshot.Index)
	}
	l.Snapshots = append(l.Snapshots, snapshot)
	return nil
}
