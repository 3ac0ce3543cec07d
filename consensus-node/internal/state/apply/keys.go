package apply

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/unmarshal"
)

func (s *step) put(data []byte, env mvcc.Env) (Outcome, error) {
	req := &s.m.putRequest
	if err := unmarshal.Put(data, req); err != nil {
		return refused(ErrRequest), nil //nolint:nilerr // the error is reported in the outcome
	}
	if err := s.caller.Put(req, s.m.leases); err != nil {
		return refused(err), nil
	}
	resp, eff, err := s.m.kv.Put(req, env)
	if err != nil {
		return decided(err)
	}
	s.store(eff)
	if resp == nil { // no local waiter
		return Outcome{Revision: eff.Revision}, nil
	}
	return s.answered(resp, resp.Header), nil
}

func (s *step) deleteRange(data []byte, env mvcc.Env) (Outcome, error) {
	return decode(data, &pb.DeleteRangeRequest{}, func(req *pb.DeleteRangeRequest) (Outcome, error) {
		if err := s.caller.Delete(req); err != nil {
			return refused(err), nil
		}
		resp, eff, err := s.m.kv.DeleteRange(req, env)
		if err != nil {
			return decided(err)
		}
		s.store(eff)
		return s.answered(resp, resp.Header), nil
	})
}

func (s *step) txn(data []byte, env mvcc.Env) (Outcome, error) {
	req, err := s.m.txns.Next(data)
	if err != nil {
		return refused(ErrRequest), nil //nolint:nilerr // the error is reported in the outcome
	}
	if len(s.m.alarms) > 0 && s.m.alarms.Has(pb.AlarmType_NOSPACE) && puts(req) {
		return refused(rpctypes.ErrGRPCNoSpace), nil
	}
	if err := s.caller.Txn(req, s.m.leases); err != nil {
		return refused(err), nil
	}
	resp, eff, err := s.m.kv.Txn(req, env)
	if err != nil {
		return decided(err)
	}
	s.store(eff)
	if resp == nil { // no local waiter
		return Outcome{Revision: s.m.kv.Revision()}, nil
	}
	return s.answered(resp, resp.Header), nil
}

// puts reports whether any branch of a transaction, taken or not, contains a put.
func puts(req *pb.TxnRequest) bool {
	for _, ops := range [][]*pb.RequestOp{req.GetSuccess(), req.GetFailure()} {
		for _, op := range ops {
			if op.GetRequestPut() != nil || puts(op.GetRequestTxn()) {
				return true
			}
		}
	}
	return false
}
