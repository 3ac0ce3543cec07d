package request

import (
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// catchUpTimeout is how long the first reads after a start wait before they are redirected.
const catchUpTimeout = 2 * timing.T

// lag tracks whether this member has caught up with the writes acknowledged before it started, which
// takes minutes if it needs a snapshot. etcd serves no clients during that time; this member redirects
// reads to the leader. Without a leader it serves serializable reads from its own state, unless the
// others may be working without it. A member with a storage fault redirects reads in the same way.
type lag struct {
	backend  *backend.Backend
	caughtUp atomic.Bool
	late     atomic.Bool // it did not catch up in time for the first reads
	probing  atomic.Bool // a goroutine is checking whether it has caught up
}

// lagState says whether this member may lack writes that were acknowledged before it started.
type lagState uint8

const (
	current    lagState = iota // it has caught up, or no other member leads
	catchingUp                 // it is not known to have caught up
	late                       // it is not known to have caught up, and has kept reads waiting for too long
)

func (l *lag) state() lagState {
	if l.backend.RedirectsReads() { // it may stop applying, and must catch up again when it recovers
		l.caughtUp.Store(false)
		l.late.Store(true)
	}
	if l.caughtUp.Load() {
		return current
	}
	switch leader := l.backend.Raft.Status().Leader; {
	case leader == 0, leader == l.backend.MemberID:
		return current
	case l.late.Load():
		return late
	}
	return catchingUp
}

// waitFor returns what a read that arrives now must wait for. While reads are redirected, it probes in the
// background whether this member has caught up.
func (l *lag) waitFor(read readTraits) readWait {
	wait := waitFor(read, l.state())
	if wait == redirectToLeader && !l.backend.RedirectsReads() && l.probing.CompareAndSwap(false, true) {
		go func() {
			defer l.probing.Store(false)
			if _, err := l.backend.LinearState(context.Background()); err == nil {
				l.caughtUp.Store(true)
			}
		}()
	}
	return wait
}

// await does the wait of one call and returns a read snapshot, which the caller must release. asked is as in
// Backend.ViewFor. It returns ErrGRPCNotLeader if the call should go to another member.
func (l *lag) await(ctx context.Context, call *consensusv1.Call, wait readWait, asked int64) (*node.View, error) {
	b, timeout := l.backend, l.backend.Limits.RequestTimeout
	switch {
	case wait == waitRevision, wait == waitReadIndex:
		return b.ViewFor(ctx, call, wait == waitReadIndex, asked)
	case wait == waitHeartbeat:
	case wait == redirectToLeader, b.RedirectsReads():
		return nil, rpctypes.ErrGRPCNotLeader
	default:
		timeout = min(b.Timeout(call), b.Timing().Of(catchUpTimeout/2)) // the proxy soon tries another member
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch view, err := b.Linearize(bounded, wait == waitHeartbeat); {
	case err == nil:
		l.caughtUp.Store(true)
		return view, nil
	case wait == waitHeartbeat, ctx.Err() != nil:
		return nil, err
	case wait == waitCatchUpIfLeader && b.Raft.Status().Leader == 0:
		return l.await(ctx, call, waitRevision, asked)
	}
	l.late.Store(true)
	return nil, rpctypes.ErrGRPCNotLeader
}

var errLeftOut = status.Error(codes.Unavailable, fitness.ErrLeftOut.Error()+": use another member")

// withholdsKeys reports whether a read of keys must fail with errLeftOut after its wait. Liveness probes read with
// internal credentials.
func (l *lag) withholdsKeys(call *consensusv1.Call) bool {
	if l.backend.Raft.Status().Leader != 0 || call.GetCredentials().GetInternal() {
		return false
	}
	return l.backend.MemberStatus().Judge().UnconfirmedReads != nil
}
