package offline

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// ErrOtherLog means that a log is not the one whose entries a database has applied.
var ErrOtherLog = errors.New("the log does not belong to the database")

const (
	// bootstrapTerm has no leader, so no generation begins in it.
	bootstrapTerm = 1
	// forcedBytesMax exceeds the size of the entry with which --force-new-cluster begins a generation.
	forcedBytesMax = 64
)

// CheckLog returns ErrOtherLog, with the evidence, if the stored data proves that a log is not that of a database. IDs
// cannot show that, because a restore with the same flags repeats them. Other errors are those of rows.
//
// It accepts a log that ends before the database or begins after it, as in a copy of a running member.
func CheckLog(database store.Meta, rows schema.Rows, log *wal.State) error {
	base := log.Snapshot.Index
	if database.Index <= base {
		return nil
	}
	// These are the entries that the database has applied, if the log is its own.
	applied := log.Entries[:min(database.Index-base, uint64(len(log.Entries)))]
	reaches := base+uint64(len(applied)) == database.Index
	if reaches && applied[len(applied)-1].GetTerm() != database.Term {
		if log.HardState.GetCommit() >= database.Index {
			return fmt.Errorf("%w: they have different entries at index %d", ErrOtherLog, database.Index)
		}
		reaches = false // a later leader may have replaced the entry
	}
	own, _, err := schema.Generation(rows)
	if err != nil {
		return err
	}
	restoredFrom, err := Predecessor(rows)
	if err != nil {
		return err
	}
	var other uint64
	for generation := range generations(applied, log.Snapshot.Term <= bootstrapTerm) {
		switch {
		case generation == own:
			return nil
		case reaches && own != 0:
			other = generation
		case restoredFrom != nil && generation == *restoredFrom: // a restore begins a new log
			other = generation
		}
	}
	if other != 0 {
		return fmt.Errorf("%w: the log is of generation %d, and the database of generation %d", ErrOtherLog, other, own)
	}
	return nil
}

// Predecessor returns the generation from which a database was restored, or nil.
func Predecessor(rows schema.Rows) (generation *uint64, _ error) {
	err := rows(schema.OwnMeta, func(key, value []byte) error {
		if string(key) == schema.PredecessorKey && len(value) == 8 {
			generation = new(binary.BigEndian.Uint64(value))
		}
		return nil
	})
	return generation, err
}

// generations yields the generations that entries propose. If there are any, one of them is in effect after the last
// entry. whole means that no generation had begun before the first entry. Otherwise the result starts at a
// --force-new-cluster, because a leader's proposal may have lost against an earlier one that the log no longer has.
func generations(entries []*raftpb.Entry, whole bool) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, entry := range entries {
			if entry.GetType() != raftpb.EntryNormal || !whole && len(entry.GetData()) > forcedBytesMax {
				continue
			}
			var decoded journalv1.Entry
			if decoded.UnmarshalVT(entry.GetData()) != nil {
				continue
			}
			for _, command := range decoded.GetCommands() {
				generation := command.GetViewChange().GetLineage()
				if generation == 0 {
					continue
				}
				whole = whole || command.GetId() == 0 // only a forced entry has no proposal ID
				if whole && !yield(generation) {
					return
				}
			}
		}
	}
}

// IntactLog returns, for CheckLog, the last consecutive entries before the first flaw of the log in dir. Unlike
// wal.Open, it modifies nothing, and includes the entries that a snapshot covers.
func IntactLog(fsys vfs.FS, dir string) *wal.State {
	log := &wal.State{}
	var snapshot wal.SnapshotRecord
	_ = wal.Dump(fsys, dir, func(r wal.Record) error { // the caller's own read of the log reports any error
		switch r.Kind {
		case wal.RecordHardState:
			log.HardState = r.HardState
		case wal.RecordKindSnapshot:
			snapshot = r.Snapshot
			if r.Reset {
				log.Entries = nil
			}
		case wal.RecordEntry:
			before, base := r.Entry.GetIndex()-1, log.Snapshot.Index
			if len(log.Entries) > 0 && before >= base && before-base <= uint64(len(log.Entries)) {
				log.Entries = append(log.Entries[:before-base], r.Entry)
				break
			}
			log.Entries, log.Snapshot = []*raftpb.Entry{r.Entry}, snapshot
			if snapshot.Index != before { // the term there is unknown, and at most that of the entry
				log.Snapshot = wal.SnapshotRecord{Index: before, Term: r.Entry.GetTerm()}
			}
		default:
		}
		return nil
	})
	return log
}
