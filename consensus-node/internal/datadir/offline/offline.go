// Package offline runs a member's state machine on a database without Raft, clients or a change feed.
//
// A member's state is its database and its log, because the log can hold acknowledged writes that the member does not
// know to be committed. [Replay] is the one rule for joining the two when no quorum can say what is committed.
//
// The caller must be the only writer of the database, and must not let its member rejoin the old cluster after a
// Replay: that cluster may have discarded some of the entries.
package offline

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// Open loads the state machine from a database. The caller must close the node before the database.
func Open(database *store.Store) (*node.Node, error) {
	meta, err := database.Meta()
	if err != nil {
		return nil, err
	}
	members, err := newMembership(meta)
	if err != nil {
		return nil, err
	}
	machine, err := node.RestoreMachine(node.Database(database))
	if err != nil {
		return nil, err
	}
	return node.New(node.Config{
		Machine: machine, Store: node.Database(database), Raft: members, Waiting: noWaiters{},
		Ring: outbox.NewRing(node.RingState(machine.View()), 0),
	})
}

// Replay applies a member's log to a node from Open, up to the first change of the membership that is not known to be
// committed. Such a change may never have taken effect, and no entry after it commits early.
//
// entries must be consecutive, and start no later than the entry after the database's last. commit is the highest
// index that the member knows to be committed. The node's State has the index at which Replay has stopped.
func Replay(n *node.Node, entries []*raftpb.Entry, commit uint64) error {
	commit = max(commit, n.State().Index)
	undecided := func(e *raftpb.Entry) bool { return e.GetIndex() > commit && e.GetType() != raftpb.EntryNormal }
	if i := slices.IndexFunc(entries, undecided); i >= 0 {
		entries = entries[:i]
	}
	return n.Apply(entries)
}

// noWaiters is a node.Waiting without callers.
type noWaiters struct{}

func (noWaiters) Waits(uint64) bool     { return false }
func (noWaiters) Resolve(apply.Outcome) {}
func (noWaiters) Applied(uint64)        {}
func (noWaiters) Jumped(uint64)         {}
