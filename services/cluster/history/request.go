package history

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// request returns a transaction that makes all writes of a batch if none of their keys has changed. That also makes
// it safe to repeat. The keys are in descending order; see [Part.ResemblesUndo]. more says that others will follow.
func (p *Plan) request(batch []Step, more bool) (*pb.TxnRequest, error) {
	txn := &pb.TxnRequest{}
	writes := allHalves(batch)
	slices.SortFunc(writes, func(a, b Step) int { return bytes.Compare(b.Key, a.Key) })
	for _, step := range writes {
		// For the destination of an atomic move, the comparison of its whole range below suffices.
		if !p.transfer.atomic() || !bytes.HasPrefix(step.Key, []byte(p.transfer.To)) {
			txn.Compare = append(txn.Compare, compareRevision(step.Key, pb.Compare_EQUAL, step.ModRevision))
		}
		txn.Success = append(txn.Success, step.operation())
	}
	if p.transfer.atomic() { // a new key would be left for a second run; see ErrNotAtomic
		for _, keys := range p.swept {
			unchanged := compareRevision([]byte(keys.Key), pb.Compare_LESS, p.revision+1)
			unchanged.RangeEnd = []byte(keys.End)
			txn.Compare = append(txn.Compare, unchanged)
		}
	}
	if p.label.GetReverts() == 0 && p.label.GetReturnsTo() == 0 && p.transfer == nil { // an ordinary write
		return txn, nil
	}
	p.label.Progress.More = more
	p.label.Progress.SkippedLeased = p.Counts[SkipLeased] > 0
	if !p.cluster.holdfast { // the endpoint may be etcd's grpc-proxy in front of Holdfast
		txn.Failure = []*pb.RequestOp{api.UndoLabelOp(batch[0].Key, p.label)}
	}
	label, err := proto.Marshal(&historyv1.TxnLabel{Undo: p.label})
	txn.ProtoReflect().SetUnknown(label)
	return txn, err
}

// allHalves returns a step for each key that a batch writes.
func allHalves(batch []Step) []Step {
	steps := slices.Clone(batch)
	for _, step := range batch {
		if step.With != nil {
			steps = append(steps, *step.With)
		}
	}
	return steps
}

func compareRevision(key []byte, result pb.Compare_CompareResult, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_MOD, Result: result, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}
}

func (s Step) operation() *pb.RequestOp {
	if s.Action == Delete {
		deletion := &pb.DeleteRangeRequest{Key: s.Key}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}}
	}
	put := &pb.PutRequest{Key: s.Key, Value: s.Value, Lease: s.Lease}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}
