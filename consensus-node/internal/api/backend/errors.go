package backend

import (
	"context"
	"errors"
	"io"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// Failed returns the answer that carries err as the client sees it.
func (b *Backend) Failed(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	st := status.Convert(b.MapError(ctx, call.GetMethod().String(), err))
	return &consensusv1.Answer{Id: call.GetId(), Code: uint32(st.Code()), Message: st.Message()}
}

// MapError converts err to the client's error, and logs internal errors that it hides.
func (b *Backend) MapError(ctx context.Context, method string, err error) error {
	return failure.Edge{Logger: b.Logger}.Map(ctx, method, waitError(err))
}

// Redirect returns the answer to a call that was not run and may be sent to another member. leader
// is 0 if unknown.
func (b *Backend) Redirect(ctx context.Context, call *consensusv1.Call, leader uint64) *consensusv1.Answer {
	answer := b.Failed(ctx, call, rpctypes.ErrGRPCNotLeader)
	answer.NotProposed, answer.Leader = true, leader
	return answer
}

// Refused returns the answer to a write that was not applied and never will be. The proxy may retry
// it on another member if only this node's role was the obstacle, or here after backpressure. A
// timeout goes to the client.
func (b *Backend) Refused(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	if notLeader, ok := errors.AsType[*raftnode.NotLeaderError](err); ok {
		return b.Redirect(ctx, call, notLeader.Leader)
	}
	switch {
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

// waitError converts the error of an interrupted wait or of the store to the client's error.
func waitError(err error) error {
	if errors.Is(err, raftnode.ErrStopped) || errors.Is(err, store.ErrClosed) {
		return rpctypes.ErrGRPCStopped
	}
	if errors.Is(err, raftnode.ErrTransferring) {
		return rpctypes.ErrGRPCLeaderChanged
	}
	if lost, ok := errors.AsType[store.LostError](err); ok {
		return status.Errorf(codes.DataLoss, "holdfast: %v; %s", lost, store.LostRemedy)
	}
	if errors.Is(err, store.ErrCorrupt) {
		return status.Errorf(codes.DataLoss, "holdfast: %v; %s", err, store.DamageRemedy)
	}
	if errors.Is(err, store.ErrDiskFull) {
		return status.Errorf(codes.ResourceExhausted, "holdfast: %v", store.ErrDiskFull)
	}
	return failure.FromWait(err)
}

// EndOfStream returns nil if err is a normal end of a stream, and err otherwise.
func EndOfStream(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
