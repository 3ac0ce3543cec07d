package restore

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// replayBytesMax limits the replayed changes that wait in memory for a commit.
const replayBytesMax = 8 << 20

// loaded is the state of a new database.
type loaded struct {
	view                  *apply.View // may lack the keys and their revision
	revision, quotaNeeded int64
	tail                  Tail
}

// loadWithoutKeys loads the database as a node does at startup, except for the revisions, which the import has
// validated.
func loadWithoutKeys(p Plan, database string, imported store.Imported) (loaded, error) {
	machine, err := apply.Restore(withoutKeys(database))
	if err != nil {
		return loaded{}, importError(p, err)
	}
	revision, err := store.ReadRevision(database)
	return loaded{view: machine.View(), revision: revision, quotaNeeded: imported.QuotaNeeded}, written(p, err)
}

// withoutKeys is the path of a database, as an apply.Loader that leaves out the revision bucket.
type withoutKeys string

func (withoutKeys) Visit(func(mvcc.Revision, bool, *mvccpb.KeyValue) error) error { return nil }

func (withoutKeys) VisitIndex(func(mvcc.Revision, bool, *mvccpb.KeyValue)) (bool, error) {
	return false, nil
}

func (path withoutKeys) Rows(bucket string, fn func(key, value []byte) error) error {
	return store.ReadRows(string(path), bucket, fn)
}

// loadAndReplay loads the database as a node does at startup, and replays the log of the plan's origin.
func loadAndReplay(ctx context.Context, p Plan, database string) (_ loaded, err error) {
	s, err := store.Open(database, store.Options{CommitBytes: replayBytesMax / 2, MaxPendingBytes: replayBytesMax})
	if err != nil {
		return loaded{}, written(p, err)
	}
	defer func() { err = errors.Join(err, written(p, s.Close(context.WithoutCancel(ctx)))) }()
	machine, err := node.RestoreMachine(node.Database(s))
	if err != nil {
		return loaded{}, damaged(p, err)
	}
	tail, err := p.origin.Replay(ctx, machine, node.Database(s))
	view := machine.View()
	return loaded{view: view, revision: view.KV.Revision(), quotaNeeded: s.QuotaNeeded(), tail: tail}, err
}
