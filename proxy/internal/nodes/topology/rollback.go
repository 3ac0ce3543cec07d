package topology

import (
	"context"

	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/cluster/rollback"
)

// Position is how far the cluster's history is known to reach. No later linearizable read can return less.
type Position = rollback.Position

// Position returns the highest confirmed revision and the highest auth version seen.
func (f *Follower) Position() Position {
	return Position{Revision: f.confirmed.Load(), Auth: f.Table().AuthVersion}
}

// Confirm records the result of a read barrier that was sent after Position returned before. If the result is
// lower, it returns false and makes the proxy exit: the proxy may believe that auth is off while it is on.
func (f *Follower) Confirm(before, result Position) bool {
	if err := rollback.Check(before, result); err != nil {
		select {
		case f.rolledBack <- err:
		default:
		}
		return false
	}
	f.Committed(result.Revision)
	return true
}

// Committed records that the cluster has reached a revision, which later read barriers must include.
func (f *Follower) Committed(revision int64) { f.confirmed.Raise(revision) }

// Parts returns the parts of the Client, and one that fails when Confirm finds a rollback.
func (f *Follower) Parts() []lifecycle.Part {
	return append(f.Client.Parts(), lifecycle.Part{Name: "rollback check", Run: func(ctx context.Context) error {
		select {
		case err := <-f.rolledBack:
			return err
		case <-ctx.Done():
			return nil
		}
	}})
}
