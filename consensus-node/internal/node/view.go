package node

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// View is a read snapshot: the replicated state at one applied index and a reader for its values. It
// is shared and reference-counted; each user calls Release.
type View struct {
	*apply.View
	// Values reads the values that the view's key index refers to.
	Values Reader
	refs   atomic.Int64
}

func newView(state *apply.View, values Reader) *View {
	v := &View{View: state, Values: values}
	v.refs.Store(1)
	return v
}

// Hash returns the HashKV result up to a revision; 0 means the latest. It returns the errors of mvcc's
// Hash, of ctx, and of reading the database.
func (v *View) Hash(ctx context.Context, revision int64) (mvcc.KVHash, error) {
	return v.hash(ctx, v.KV, revision, func(int) {})
}

// hash is Hash with the given key index. It calls pace with the size of each value.
func (v *View) hash(ctx context.Context, keys *mvcc.View, revision int64, pace func(bytes int)) (mvcc.KVHash, error) {
	var damage error
	hash, err := keys.Hash(revision, func(yield func(key, value []byte) bool) {
		for key, value := range v.Values.Stored(&damage) {
			if ctx.Err() != nil || !yield(key, value) {
				return
			}
			pace(len(value))
		}
	})
	return hash, cmp.Or(ctx.Err(), damage, err) // an interrupted scan must not be reported as missing revisions
}

// acquire takes a reference. It reports false if the last one was already released.
func (v *View) acquire() bool {
	for {
		n := v.refs.Load()
		if n == 0 {
			return false
		}
		if v.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release drops a reference. The view must not be used afterwards.
func (v *View) Release() {
	refs := v.refs.Add(-1)
	invariants.Check(refs >= 0, "a view was released too often")
	if refs == 0 {
		v.Values.Close()
	}
}
