package maintenance

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Hash returns the hash of the whole database.
func (s *Service) Hash(ctx context.Context, call *consensusv1.Call, _ *pb.HashRequest) (proto.Message, error) {
	if err := s.catchUp(ctx, call, 0); err != nil {
		return nil, err
	}
	state := s.backend.Node.State()
	if state == nil {
		return nil, rpctypes.ErrGRPCStopped
	}
	revision := state.KV.Revision()
	if err := s.hashing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.hashing.Release(1)
	began := time.Now()
	sum, err := s.backend.Store.Hash(ctx)
	if err != nil {
		return nil, err
	}
	s.backend.Observer.Hashed(false, time.Since(began))
	return &pb.HashResponse{Header: s.backend.Header(revision), Hash: sum}, nil
}

// HashKV returns the hash of the keys up to a revision.
func (s *Service) HashKV(ctx context.Context, call *consensusv1.Call, request *pb.HashKVRequest) (proto.Message, error) {
	if err := s.catchUp(ctx, call, request.GetRevision()); err != nil {
		return nil, err
	}
	// A corruption check needs the hash of the data as it is now, which members of every release can compute.
	if !call.GetCredentials().GetInternal() {
		if hash, ok := s.backend.Node.HashBeforeCompaction(ctx, request.GetRevision()); ok {
			head, _ := s.backend.Node.Revisions()
			return s.hashResponse(head, hash), nil
		}
	}
	if err := s.hashing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.hashing.Release(1)
	view, err := s.backend.Node.Current()
	if err != nil {
		return nil, err
	}
	defer view.Release()
	began := time.Now()
	hash, err := view.Hash(ctx, request.GetRevision())
	if err != nil {
		return nil, err
	}
	s.backend.Observer.Hashed(true, time.Since(began))
	return s.hashResponse(view.KV.Revision(), hash), nil
}

func (s *Service) hashResponse(head int64, hash mvcc.KVHash) *pb.HashKVResponse {
	return &pb.HashKVResponse{Header: s.backend.Header(head), Hash: hash.Hash, CompactRevision: hash.CompactRevision, HashRevision: hash.Revision}
}

// catchUp waits until this member has applied the revision that the client has seen, and then briefly until
// it has applied all acknowledged writes. If this member does not have the given revision yet and can
// catch up, the second wait may take the call's whole timeout. A call from another member gets only the brief wait,
// because the caller may be that leader, which has restarted and checks its data before it runs Raft.
func (s *Service) catchUp(ctx context.Context, call *consensusv1.Call, revision int64) error {
	bounded, cancel := context.WithTimeout(ctx, s.backend.Timeout(call))
	defer cancel()
	view, err := s.backend.Node.AtRevision(bounded, call.GetMinRevision())
	if err != nil {
		return err
	}
	known := revision <= view.KV.Revision()
	view.Release()
	if known || !s.backend.CanCatchUp() || call.GetCredentials().GetInternal() {
		bounded, cancel = context.WithTimeout(bounded, s.backend.Limits.CatchUpTimeout)
		defer cancel()
	}
	_ = s.backend.Node.Readable(bounded) // on failure, use the local state
	return nil
}
