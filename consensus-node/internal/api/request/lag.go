package request

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// catchUpTimeout is how long the first reads after a start wait for this member to catch up before others are asked instead.
const catchUpTimeout = 2 * time.Second

// lag is whether this member has caught up, since its start, with what was acknowledged before. That takes minutes if it needs an image, and its own
// state is of the time before it ended until then. etcd's members serve nobody meanwhile; this one leaves reads to the leader. Without a leader it
// answers serializable reads from what it has: whoever asks then has no better place. A member with a storage fault
// leaves reads to the leader in the same way.
type lag struct {
	backend  *backend.Backend
	caughtUp atomic.Bool // it has caught up
	late     atomic.Bool // it was too late for the first reads
	probing  atomic.Bool // whether it is over yet
}

// unsure says that another member leads and may know more. Serializable reads wait as linearizable ones do then.
func (l *lag) mayLag() bool {
	if l.backend.Raft.Fault() != nil { // it may stop applying, and must catch up again when it recovers
		l.caughtUp.Store(false)
		l.late.Store(true)
	}
	if l.caughtUp.Load() {
		return false
	}
	leader := l.backend.Raft.Status().Leader
	return leader != 0 && leader != l.backend.MemberID
}

// refuses says that reads go to the leader. Now and then it has somebody look whether that may end.
func (l *lag) redirects() bool {
	if !l.mayLag() || !l.late.Load() {
		return false
	}
	if l.backend.Raft.Fault() == nil && l.probing.CompareAndSwap(false, true) {
		go func() {
			defer l.probing.Store(false)
			if view, err := l.backend.LinearView(context.Background()); err == nil {
				view.Release()
				l.caughtUp.Store(true)
			}
		}()
	}
	return true
}

// viewOf is viewFor, but for a member that may lag.
func (l *lag) view(ctx context.Context, call *consensusv1.Call, linear bool, asked int64) (*node.View, error) {
	if !l.mayLag() {
		return l.backend.ViewFor(ctx, call, linear, asked)
	}
	if l.backend.Raft.Fault() != nil {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	bounded, cancel := context.WithTimeout(ctx, catchUpTimeout/2) // who waits for the stream asks elsewhere soon
	defer cancel()
	view, err := l.backend.ViewFor(bounded, call, true, asked)
	if err == nil {
		l.caughtUp.Store(true)
		return view, nil
	}
	if ctx.Err() != nil {
		return nil, err
	}
	if !linear && l.backend.Raft.Status().Leader == 0 {
		return l.backend.ViewFor(ctx, call, false, asked)
	}
	l.late.Store(true)
	return nil, rpctypes.ErrGRPCNotLeader
}
