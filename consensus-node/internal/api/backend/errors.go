package backend

import (
	"context"
	"errors"
	"io"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/failure"
)

// failed encodes an error as the client will see it.
func (b *Backend) Failed(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	st := status.Convert(b.MapError(ctx, call.GetMethod().String(), err))
	return &consensusv1.Answer{Id: call.GetId(), Code: uint32(st.Code()), Message: st.Message()}
}

// mapped gives the client's error, with a line in the log for what is kept back.
func (b *Backend) MapError(ctx context.Context, method string, err error) error {
	return failure.Edge{Logger: b.Logger}.Map(ctx, method, waitError(err))
}

// elsewhere encodes that nothing was done with a call here, and who may do it; leader is 0 if nobody is known.
func (b *Backend) Redirect(ctx context.Context, call *consensusv1.Call, leader uint64) *consensusv1.Answer {
	answer := b.Failed(ctx, call, rpctypes.ErrGRPCNotLeader)
	answer.NotProposed, answer.Leader = true, leader
	return answer
}

// refused encodes the failure of a write that did not happen and never will. It may be sent elsewhere where only this node's
// part in the cluster was in the way, and here again where there was no room; a time-out is the client's to know.
func (b *Backend) Refused(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	var notLeader *raftnode.NotLeaderError
	switch {
	case errors.As(err, &notLeader):
		return b.Redirect(ctx, call, notLeader.Leader)
	case errors.Is(err, raftnode.ErrTooManyUncommitted), errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
		answer := b.Failed(ctx, call, rpctypes.ErrGRPCRequestTooManyRequests)
		answer.NotProposed = true
		return answer
	case errors.Is(err, propose.ErrLost):
		return b.Redirect(ctx, call, b.Raft.Status().Leader)
	case errors.Is(err, raftnode.ErrDropped), errors.Is(err, raftnode.ErrStopped), errors.Is(err, rpctypes.ErrGRPCStopped):
		return b.Redirect(ctx, call, 0)
	}
	return b.Failed(ctx, call, err)
}

// waitError gives the client's error for a call whose wait ended, or that the store could not serve.
func waitError(err error) error {
	if errors.Is(err, raftnode.ErrStopped) || errors.Is(err, store.ErrClosed) {
		return rpctypes.ErrGRPCStopped
	}
	if errors.Is(err, store.ErrCorrupt) {
		return status.Errorf(codes.DataLoss, "holdfast: %v; %s", err, store.DamageRemedy)
	}
	if errors.Is(err, store.ErrDiskFull) {
		return status.Errorf(codes.ResourceExhausted, "holdfast: %v", store.ErrDiskFull)
	}
	return failure.FromWait(err)
}

// endOfStream turns the normal ends of a stream into none.
func EndOfStream(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
