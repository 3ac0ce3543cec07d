package maintenance

import (
	"context"
	"errors"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Defragment defragments the database. As in etcd, it continues if the caller stops waiting, until it
// finishes or the database closes. Callers that arrive during a defragmentation share the next one.
func (s *Service) Defragment(ctx context.Context, call *consensusv1.Call, _ *pb.DefragmentRequest) (proto.Message, error) {
	if call.GetIfNeeded() && s.justDefragmented(ctx) {
		return &pb.DefragmentResponse{}, nil
	}
	err := s.defragmenting.do(ctx, func() error { return s.defragmentOnce(context.WithoutCancel(ctx)) })
	if err != nil {
		return nil, err
	}
	return &pb.DefragmentResponse{}, nil // etcd sets no header either
}

func (s *Service) defragmentOnce(ctx context.Context) error {
	if err := s.finishCompaction(ctx); err != nil {
		return err
	}
	release, err := s.claimCopy(s.backend.Store.CopySize())
	if err != nil {
		return status.Errorf(codes.ResourceExhausted, "holdfast: %v: make room on it and retry the defragmentation", err)
	}
	defer release()
	before, start := s.backend.Store.Size(), time.Now()
	done := s.defragmentInputs()
	if err := s.backend.Store.Defragment(ctx); err != nil {
		s.backend.Logger.Warn("defragmentation failed", "error", err)
		return explainDefragmentation(err)
	}
	// The same command asks again when all members have had their turn.
	members := time.Duration(len(s.backend.Node.Members().Members()))
	s.defragmented.Store(&defragmented{
		inputs: done, freeBytes: s.freeBytes(), until: time.Now().Add(s.backend.Timing().Of(repeatWindow) + 2*members*time.Since(start)),
	})
	s.backend.Logger.Info("defragmentation finished",
		"bytes_before", before, "bytes_after", s.backend.Store.Size(), "took", time.Since(start).String())
	return nil
}

// explainDefragmentation returns the error for the caller of a failed defragmentation. It reports the causes that an operator can
// remove, which the caller would otherwise get as an internal error.
func explainDefragmentation(err error) error {
	if errors.Is(err, store.ErrExpands) {
		return status.Errorf(codes.FailedPrecondition, "holdfast: %v", err)
	}
	if errors.Is(err, space.ErrCopyOutgrown) {
		return status.Errorf(codes.ResourceExhausted,
			"holdfast: %v: make room on it and retry the defragmentation", space.ErrCopyOutgrown)
	}
	if cause, ok := errors.AsType[syscall.Errno](err); ok && failure.Is(err, failure.Internal) {
		return status.Errorf(codes.FailedPrecondition,
			"holdfast: the defragmentation cannot write its copy of the database: %v: check the member's data directory and its volume", cause)
	}
	return err
}

// finishCompaction waits for the deletions of the cluster's last compaction, so that a defragmentation copies nothing that
// was compacted before it was requested. A member that cannot reach the leader uses the last compaction that it knows.
func (s *Service) finishCompaction(ctx context.Context) error {
	briefly := func(wait func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, s.backend.Timing().Of(timing.T))
		defer cancel()
		return wait(ctx)
	}
	if s.backend.CanCatchUp() {
		_ = briefly(s.backend.Node.Readable)
	}
	_, revision := s.backend.Node.Revisions()
	for !s.backend.Store.DiskFull() { // the defragmentation reports that
		if briefly(func(ctx context.Context) error { return s.backend.Node.AwaitCompacted(ctx, revision) }) == nil {
			break
		}
		if s.backend.Node.State() == nil {
			return rpctypes.ErrGRPCStopped
		}
	}
	return nil
}

// AwaitCompaction waits until the compaction at revision is finished and committed, so that its space
// is free and a crash cannot undo it. outcome is the result of apply. If the revision was already
// compacted, it waits for the latest compaction and then returns that error, as etcd does.
func (s *Service) AwaitCompaction(ctx context.Context, revision int64, outcome error) error {
	if errors.Is(outcome, rpctypes.ErrGRPCCompacted) {
		state := s.backend.Node.State()
		if state == nil {
			return rpctypes.ErrGRPCStopped
		}
		revision = state.KV.CompactRevision()
	} else if outcome != nil {
		return outcome
	}
	if err := s.backend.Node.AwaitCompacted(ctx, revision); err != nil {
		return err
	}
	if err := s.backend.Store.Flush(ctx); err != nil {
		return err
	}
	return outcome
}
