package request

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/internal/fit"
)

// endingBytes returns the memory of a lease's keys while it ends: that of their deletion, and of their
// entries in the key index and the lease table.
func endingBytes(keys, keyBytes int64) int64 {
	const indexedBytesEach, indexedCopies = 256, 2
	return mvcc.DeletionBytes(keys, keyBytes) + indexedBytesEach*keys + indexedCopies*keyBytes
}

// checkLeaseSize returns ResourceExhausted if a put would make its lease too large to end within the
// memory limit. An expiry cannot be refused, and would kill every member.
func (p *parser) checkLeaseSize(put *pb.PutRequest) error {
	id := put.GetLease()
	if id == 0 || p.backend.Memory.Limit() == math.MaxInt64 {
		return nil
	}
	view, err := p.backend.Node.Current()
	if err != nil {
		return err
	}
	defer view.Release()
	keys, keyBytes := view.Leases.KeySizes(id)
	if endingBytes(keys, keyBytes) < fit.Largest(p.backend.Memory) {
		return nil
	}
	key := string(put.GetKey())
	if next, ok := view.Leases.NextKey(id, key); ok && next == key {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted, "holdfast: the expiry of a lease with more than %d keys "+
		"does not fit into the server's memory limit: use another lease", keys)
}

// checkLeaseSizes is checkLeaseSize for each put in either branch of a transaction.
func (p *parser) checkLeaseSizes(txn *pb.TxnRequest) error {
	for _, branch := range [][]*pb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		for _, op := range branch {
			if err := p.checkLeaseSize(op.GetRequestPut()); err != nil {
				return err
			}
			if err := p.checkLeaseSizes(op.GetRequestTxn()); err != nil {
				return err
			}
		}
	}
	return nil
}
