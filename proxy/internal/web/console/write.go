package console

import (
	"context"
	"errors"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
)

// regrantTTL is the TTL in seconds of a lease that is granted again. The history of keys does not hold its old one.
const regrantTTL = 60

// write changes one key, provided that nothing else has changed it since it was read.
type write struct {
	key []byte
	// modRevision is that of the key when it was read, or 0 if it did not exist.
	modRevision int64
	// to has the new value and lease. If it is nil, the key is deleted.
	to *mvccpb.KeyValue
}

// leasesDiffer reports whether a key has moved to another lease. Its client renews only the new one, so the key would
// soon expire if it were put back.
func leasesDiffer(then, now *mvccpb.KeyValue) bool {
	return then.GetLease() != 0 && now.GetLease() != 0 && then.GetLease() != now.GetLease()
}

// commit makes the writes in one transaction. It returns false, and changes nothing, if one of the keys has changed.
// A lease that has ended is granted again.
func (c console) commit(ctx context.Context, writes ...write) (bool, error) {
	txn := &pb.TxnRequest{}
	for _, w := range writes {
		txn.Compare = append(txn.Compare, &pb.Compare{Key: w.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: w.modRevision}})
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: w.key}}}
		if w.to != nil {
			op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: w.key, Value: w.to.GetValue(), Lease: w.to.GetLease()}}
		}
		txn.Success = append(txn.Success, op)
	}
	response, err := pb.NewKVClient(c.Conn).Txn(ctx, txn)
	if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
		if err = c.regrant(ctx, writes); err == nil {
			response, err = pb.NewKVClient(c.Conn).Txn(ctx, txn)
		}
	}
	return response.GetSucceeded(), err
}

func (c console) regrant(ctx context.Context, writes []write) error {
	done := map[int64]bool{0: true}
	for _, w := range writes {
		if id := w.to.GetLease(); !done[id] {
			done[id] = true
			_, err := pb.NewLeaseClient(c.Conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: regrantTTL})
			if err != nil && !errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
				return err
			}
		}
	}
	return nil
}

// tooLarge reports whether a transaction exceeds --max-txn-ops or --max-request-bytes. gRPC refuses a request that is
// much too large before a node sees it.
func tooLarge(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCTooManyOps) || errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) ||
		strings.Contains(status.Convert(err).Message(), "larger than max")
}
