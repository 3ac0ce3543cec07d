package edge

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// catchesUpWithin is how long the first reads after a start wait for this member to catch up before others are asked instead.
const catchesUpWithin = 2 * time.Second

// lag is whether this member has caught up, since its start, with what was acknowledged before. That takes minutes if it needs an image, and its own
// state is of the time before it ended until then. etcd's members serve nobody meanwhile; this one leaves reads to the leader. Without a leader it
// answers serializable reads from what it has: whoever asks then has no better place. A member with a storage fault
// leaves reads to the leader in the same way.
type lag struct {
	over    atomic.Bool // it has caught up
	found   atomic.Bool // it was too late for the first reads
	looking atomic.Bool // whether it is over yet
}

// unsure says that another member leads and may know more. Serializable reads wait as linearizable ones do then.
func (l *lag) unsure(s *Server) bool {
	if s.cfg.Raft.Fault() != nil { // it may stop applying, and must catch up again when it recovers
		l.over.Store(false)
		l.found.Store(true)
	}
	if l.over.Load() {
		return false
	}
	leader := s.cfg.Raft.Status().Leader
	return leader != 0 && leader != s.cfg.MemberID
}

// refuses says that reads go to the leader. Now and then it has somebody look whether that may end.
func (l *lag) refuses(s *Server) bool {
	if !l.unsure(s) || !l.found.Load() {
		return false
	}
	if s.cfg.Raft.Fault() == nil && l.looking.CompareAndSwap(false, true) {
		go func() {
			defer l.looking.Store(false)
			ctx, cancel := context.WithTimeout(context.Background(), s.cfg.Limits.RequestTimeout)
			defer cancel()
			if view, err := s.cfg.Node.Linearize(ctx); err == nil {
				view.Release()
				l.over.Store(true)
			}
		}()
	}
	return true
}

// viewOf is viewFor, but for a member that may lag.
func (s *Server) viewOf(ctx context.Context, call *consensusv1.Call, linear bool, asked int64) (*node.View, error) {
	if !s.lags.unsure(s) {
		return s.viewFor(ctx, call, linear, asked)
	}
	if s.cfg.Raft.Fault() != nil {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	bounded, cancel := context.WithTimeout(ctx, catchesUpWithin/2) // who waits for the stream asks elsewhere soon
	defer cancel()
	view, err := s.viewFor(bounded, call, true, asked)
	if err == nil {
		s.lags.over.Store(true)
		return view, nil
	}
	if ctx.Err() != nil {
		return nil, err
	}
	if !linear && s.cfg.Raft.Status().Leader == 0 {
		return s.viewFor(ctx, call, false, asked)
	}
	s.lags.found.Store(true)
	return nil, rpctypes.ErrGRPCNotLeader
}
