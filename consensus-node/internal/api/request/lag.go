package request

import (
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/timing"
)

// catchUpTimeout is how long the first reads after a start wait before they are redirected.
const catchUpTimeout = 2 * timing.T

// lag tracks whether this member has caught up with the writes acknowledged before it started, which
// takes minutes if it needs a snapshot. etcd serves no clients during that time; this member redirects
// reads to the leader. Without a leader it serves serializable reads from its own state, since clients
// have no better option. A member with a storage fault redirects reads in the same way.
type lag struct {
	backend  *backend.Backend
	caughtUp atomic.Bool
	late     atomic.Bool // it did not catch up in time for the first reads
	probing  atomic.Bool // a goroutine is checking whether it has caught up
}

// mayLag reports whether another member leads and this one is not known to have caught up.
// Serializable reads then wait like linearizable ones.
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

// redirects reports whether reads go to the leader. If so, it probes in the background whether this
// member has caught up.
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

// view returns a read snapshot as Backend.ViewFor does, but first lets a member that may lag catch up. It
// returns ErrGRPCNotLeader if the call should go to another member.
func (l *lag) view(ctx context.Context, call *consensusv1.Call, linear bool, asked int64) (*node.View, error) {
	if !l.mayLag() {
		return l.backend.ViewFor(ctx, call, linear, asked)
	}
	if l.backend.Raft.Fault() != nil {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	bounded, cancel := l.backend.Within(ctx, catchUpTimeout/2) // the proxy soon tries another member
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
