package mvcc

import (
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// Values returns the key-value stored under a revision, from the database or from uncommitted
// writes. The result is shared and must not be modified by either side. Any error is a storage
// failure, including a missing revision, because only indexed revisions are requested.
type Values interface {
	Value(rev Revision) (*mvccpb.KeyValue, error)
}

// View is the key space as of one revision of a State, immutable and safe for
// use from any goroutine.
type View struct {
	snapshot
	compacting bool // the view is from CompactionsAfter
}

// Revision returns the main revision of the last change.
func (s *snapshot) Revision() int64 { return s.rev }

// CompactRevision returns the revision of the last compaction, below which reads fail. As in etcd,
// it is -1 if there has been none.
func (s *snapshot) CompactRevision() int64 { return s.compact }

// Keys returns the number of keys that exist at Revision.
func (v *View) Keys() int64 { return int64(v.tree.root.live) }

// Visits returns the number of index entries that a read of the range visits at any revision,
// including deleted keys that are not yet compacted. The result is at least 1, and counting stops
// at limit.
func (v *View) Visits(key, end []byte, limit int) int {
	n := 0
	if keys := (span{key, end}); !keys.single() {
		keys.each(&v.tree, func(string, history) bool {
			n++
			return n < limit
		})
	}
	return max(n, 1)
}

// snapshot holds the state that reads need. It is used by View, and by State during a write.
type snapshot struct {
	tree    tree
	rev     int64
	compact int64
	earlier []int64      // the last values of compact before this one, oldest first; immutable
	step    func() error // see View.Paced
}

// lookup returns the history of key, which is empty if the index has none.
func (s *snapshot) lookup(key []byte) history {
	_, h := s.tree.get(nocopy.String(key))
	return h
}

// readRevision returns the revision that a request for rev reads. As in etcd, 0 and below mean the
// latest.
func (s *snapshot) readRevision(rev int64) (int64, error) {
	if rev > s.rev {
		return 0, rpctypes.ErrGRPCFutureRev
	}
	if rev <= 0 {
		rev = s.rev
	}
	if rev < s.compact {
		return 0, rpctypes.ErrGRPCCompacted
	}
	return rev, nil
}

// load returns the key-value stored under rev. Its errors include the revision.
func load(vals Values, rev Revision) (*mvccpb.KeyValue, error) {
	kv, err := vals.Value(rev)
	if err != nil {
		return nil, loadError(rev, err)
	}
	if kv == nil {
		return nil, loadError(rev, errors.New("no value"))
	}
	return kv, nil
}

func loadError(rev Revision, err error) error {
	return fmt.Errorf("mvcc: reading revision %d_%d: %w", rev.Main, rev.Sub, err)
}
