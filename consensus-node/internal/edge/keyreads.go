package edge

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// manyKeys is from how many keys on a read is long. Fewer take about as much time as to give it a goroutine and a context.
const manyKeys = 16

// manyFunc tells whether a read visits many of these keys. Whatever its limit, a range visits all of its own: they are counted, and sorted before
// the limit cuts.
type manyFunc func(keys *mvcc.View) bool

// in is also true where the keys are not yet at the revision that the call waits for. It is false for a read without a manyFunc, and where the node
// has stopped.
func (f manyFunc) in(keys *mvcc.View, call *consensusv1.Call) bool {
	return f != nil && keys != nil && (call.GetMinRevision() > keys.Revision() || f(keys))
}

func rangeMany(request *pb.RangeRequest) manyFunc {
	if len(request.GetRangeEnd()) == 0 {
		return nil
	}
	return func(keys *mvcc.View) bool {
		return keys.Visits(request.GetKey(), request.GetRangeEnd(), manyKeys) >= manyKeys
	}
}

// txnMany counts the comparisons and both branches of a read-only transaction.
func txnMany(request *pb.TxnRequest) manyFunc {
	return func(keys *mvcc.View) bool {
		left := manyKeys
		count := func(key, end []byte) {
			if left > 0 {
				left -= keys.Visits(key, end, left)
			}
		}
		for _, c := range request.GetCompare() {
			count(c.GetKey(), c.GetRangeEnd())
		}
		for _, branch := range [][]*pb.RequestOp{request.GetSuccess(), request.GetFailure()} {
			for _, op := range branch {
				count(op.GetRequestRange().GetKey(), op.GetRequestRange().GetRangeEnd())
			}
		}
		return left <= 0
	}
}

func (s *Server) rangeRead(request *pb.RangeRequest) readFunc {
	return func(ctx context.Context, view *node.View) ([]byte, int64, error) {
		began, revision := time.Now(), view.KV.Revision()
		encoder := s.encoders.Get().(*mvcc.Encoder) //nolint:forcetypeassert // the pool holds nothing else
		values := mvcc.Encoded(view.Values)
		if len(request.GetRangeEnd()) > 0 {
			values, encoder.Ended = awaited{ctx, values}, ctx.Err
		}
		data, err := encoder.Range(view.KV, s.cfg.Buffers, request, values, s.header(revision, s.term()))
		encoder.Ended = nil
		s.encoders.Put(encoder)
		s.cfg.Observer.Ranged(err != nil, time.Since(began))
		return data, revision, err
	}
}

func (s *Server) txnRead(request *pb.TxnRequest) readFunc {
	return func(ctx context.Context, view *node.View) ([]byte, int64, error) {
		revision := view.KV.Revision()
		encoder := s.encoders.Get().(*mvcc.Encoder) //nolint:forcetypeassert // the pool holds nothing else
		encoder.Ended = ctx.Err
		data, ops, err := encoder.Txn(view.KV, s.cfg.Buffers, request, awaited{ctx, view.Values}, s.header(revision, s.term()))
		encoder.Ended = nil
		s.encoders.Put(encoder)
		s.cfg.Observer.Ops(ops)
		return data, revision, err
	}
}
