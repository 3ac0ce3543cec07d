package replay

import (
	"context"
	"iter"
	"maps"
	"os"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// State is a range of keys in a restored database. It implements history.State.
type State struct {
	Result Result
	asked  history.When
	rows   *follow.Revisions
	// index maps each key that exists to its row.
	index map[string][]byte
}

// View restores the target to a file in tempDir, and calls use with a range of its keys. It keeps those keys in
// memory, but not their values. An empty tempDir means the system's directory.
//
// It keeps the file for later calls, until Close, so calls must not be concurrent. use may call View.
func (r *Replayer) View(ctx context.Context, t Target, keys api.Range, tempDir string, use func(*State) error) error {
	var copied *unpacked
	release := func() {
		if copied != nil {
			copied.inUse = false
		}
	}
	defer release()
	result, err := r.buildIn(ctx, t, func(base archive.Snapshot) (_ *os.File, _ follow.State, err error) {
		release()
		if copied, err = r.unpack(ctx, base, tempDir); err != nil {
			return nil, follow.State{}, err
		}
		return copied.file, copied.state, nil
	})
	if err != nil {
		return err
	}
	s := &State{Result: result, asked: history.When{Time: t.Time}, index: map[string][]byte{}}
	return follow.ViewDatabase(copied.file, func(tx *bbolt.Tx) error {
		s.rows = follow.RevisionsOf(tx)
		err := s.rows.ForEach(func(row, value []byte) error {
			event, err := s.rows.Event(row, value)
			switch key := event.GetKv().GetKey(); {
			case !history.Contains(keys, key), event.GetKv().GetModRevision() > result.Revision:
			case event.GetType() == mvccpb.Event_DELETE:
				delete(s.index, string(key))
			default:
				s.index[string(key)] = row
			}
			return err
		})
		if err != nil {
			return err
		}
		return use(s)
	})
}

// Point implements history.State.
func (s *State) Point() history.Point {
	return history.Point{
		ClusterID: s.Result.ClusterID, Revision: s.Result.Revision, Time: s.asked.Time,
		WholeSecond: s.asked.WholeSecond,
	}
}

// LeaseTTL implements history.State.
func (s *State) LeaseTTL(id int64) int64 { return s.Result.Leases[id] }

// Scan implements history.State.
func (s *State) Scan(ctx context.Context) iter.Seq2[*mvccpb.KeyValue, error] {
	return history.Sequence(func(emit func(*mvccpb.KeyValue) bool) error {
		for _, key := range slices.Sorted(maps.Keys(s.index)) {
			if kv, err := s.load(ctx, key); err != nil || !emit(kv) {
				return err
			}
		}
		return nil
	})
}

// Get implements history.State.
func (s *State) Get(ctx context.Context, keys [][]byte) (found []*mvccpb.KeyValue, err error) {
	found = make([]*mvccpb.KeyValue, len(keys))
	for i, key := range keys {
		if found[i], err = s.load(ctx, string(key)); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// load returns a key, or nil if it does not exist.
func (s *State) load(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	row := s.index[key]
	if row == nil || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	event, err := s.rows.Event(row, s.rows.Get(row))
	return event.GetKv(), err
}
