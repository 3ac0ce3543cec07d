package request

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/unmarshal"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// parser validates requests and turns them into work.
type parser struct {
	backend     *backend.Backend
	guard       *writeguard.Guard
	maintenance *maintenance.Service
	auth        *authorize.Service
	ids         *idSource
}

// write runs the checks that writes to keys and leases share. cost is the size that the quota counts.
func (p *parser) write(call *consensusv1.Call, command *journalv1.Command, exclusive bool, cost int64) (work, error) {
	if p.backend.Limits.TooLarge(call.GetRequest()) {
		return work{}, rpctypes.ErrGRPCRequestTooLarge
	}
	if err := p.guard.CheckAlarms(call.GetMethod(), cost); err != nil {
		return work{}, err
	}
	return work{write: command, exclusive: exclusive, cost: cost}, nil
}

func parseRange(call *consensusv1.Call) (work, error) {
	request, err := unmarshal.Range(call.GetRequest())
	if err != nil {
		return work{}, backend.DecodeError(call, err)
	}
	if err := mvcc.CheckRange(request); err != nil {
		return work{}, err
	}
	return work{keys: keyRead{one: request}, linear: !request.GetSerializable()}, nil
}

func (p *parser) put(call *consensusv1.Call) (work, error) {
	request, err := unmarshal.NewPut(call.GetRequest())
	if err != nil {
		return work{}, backend.DecodeError(call, err)
	}
	cost := quota.Put(request)
	if err := p.guard.CheckSpace(cost); err != nil {
		return work{}, err
	}
	if err := mvcc.CheckPut(request); err != nil {
		return work{}, err
	}
	w, err := p.write(call, &journalv1.Command{Command: &journalv1.Command_Put{Put: call.GetRequest()}}, false, cost)
	w.leased = p.appendLeased(nil, request)
	if request.GetPrevKv() || request.GetIgnoreValue() {
		w.returns = alone(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: request.GetKey()},
		}})
	}
	return w, err
}

func (p *parser) deleteRange(call *consensusv1.Call, request *pb.DeleteRangeRequest) (work, error) {
	if err := mvcc.CheckDelete(request); err != nil {
		return work{}, err
	}
	// A range can cover any number of keys, so it gets its own entry.
	exclusive := len(request.GetRangeEnd()) > 0
	w, err := p.write(call, &journalv1.Command{Command: &journalv1.Command_DeleteRange{DeleteRange: call.GetRequest()}}, exclusive, 0)
	if request.GetPrevKv() || exclusive {
		w.returns = alone(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}})
	}
	return w, err
}

func (p *parser) compact(call *consensusv1.Call, request *pb.CompactionRequest) (work, error) {
	w, err := p.write(call, &journalv1.Command{Command: &journalv1.Command_Compact{Compact: call.GetRequest()}}, true, 0)
	if err == nil && request.GetPhysical() {
		w.after = func(ctx context.Context, outcome error) error {
			return p.maintenance.AwaitCompaction(ctx, request.GetRevision(), outcome)
		}
	}
	return w, err
}

func (p *parser) txn(call *consensusv1.Call) (work, error) {
	request, err := new(unmarshal.Txns).Next(call.GetRequest())
	if err != nil {
		return work{}, backend.DecodeError(call, err)
	}
	cost := quota.Txn(request)
	if err := p.guard.CheckSpace(cost); err != nil {
		return work{}, err
	}
	if err := mvcc.CheckTxn(request, p.backend.Limits.TxnOpsMax); err != nil {
		return work{}, err
	}
	if mvcc.IsTxnReadOnly(request) {
		return work{keys: keyRead{txn: request}, linear: !mvcc.IsTxnSerializable(request)}, nil
	}
	exclusive := countOps(request) > opsPackedMax
	w, err := p.write(call, &journalv1.Command{Command: &journalv1.Command_Txn{Txn: call.GetRequest()}}, exclusive, cost)
	w.leased = p.appendAllLeased(nil, request)
	if mvcc.LoadsKeys(request) {
		w.returns = request
	}
	return w, err
}

// opsPackedMax is the most operations in a transaction that shares its entry with other writes.
const opsPackedMax = 32

// countOps counts the operations in both branches, including nested ones. An operation or comparison on
// a range counts as more than opsPackedMax, because it can cover any number of keys.
func countOps(request *pb.TxnRequest) (ops int) {
	for _, compare := range request.GetCompare() {
		if len(compare.GetRangeEnd()) > 0 {
			return opsPackedMax + 1
		}
	}
	for _, branch := range [][]*pb.RequestOp{request.GetSuccess(), request.GetFailure()} {
		for _, op := range branch {
			if len(op.GetRequestRange().GetRangeEnd()) > 0 || len(op.GetRequestDeleteRange().GetRangeEnd()) > 0 {
				return opsPackedMax + 1
			}
			ops += 1 + countOps(op.GetRequestTxn())
		}
	}
	return ops
}
