package request

import (
	"math"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
	"github.com/holdfastdb/holdfast/services/memory"
)

// endingBytes returns the memory of a lease's keys while it ends: that of their deletion, and of their
// entries in the key index and the lease table. It has more of a margin than mvcc.DeletionBytes, because
// an expiry happens under any load.
func endingBytes(keys, keyBytes int64) int64 {
	const bytesEach, keyCopies = 928, 7
	return bytesEach*keys + keyCopies*keyBytes
}

// leasedKey is a key that a write may attach to a lease.
type leasedKey struct {
	lease int64
	key   string
}

// appendLeased appends the key of a put that has a lease, unless leases may have any size.
func (p *parser) appendLeased(keys []leasedKey, put *pb.PutRequest) []leasedKey {
	if put.GetLease() == 0 || p.backend.Memory.Limit() == math.MaxInt64 {
		return keys
	}
	return append(keys, leasedKey{put.GetLease(), nocopy.String(put.GetKey())})
}

// appendAllLeased is appendLeased for each put in either branch of a transaction.
func (p *parser) appendAllLeased(keys []leasedKey, txn *pb.TxnRequest) []leasedKey {
	for _, branch := range [][]*pb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		for _, op := range branch {
			keys = p.appendLeased(keys, op.GetRequestPut())
			keys = p.appendAllLeased(keys, op.GetRequestTxn())
		}
	}
	return keys
}

// leaseGrowth maps leases to the endingBytes of their new keys.
type leaseGrowth map[int64]int64

// leaseSizes keeps each lease small enough to end within the memory limit. An expiry cannot be refused,
// and would kill every member. It is safe for concurrent use.
type leaseSizes struct {
	backend *backend.Backend

	mu      sync.Mutex
	pending leaseGrowth // by the writes whose outcome is not yet known
}

// reserve returns ResourceExhausted if the keys would make a lease too large. The caller must release
// the result once it has the outcome of the write.
func (l *leaseSizes) reserve(keys []leasedKey) (leaseGrowth, error) {
	var growth leaseGrowth
	if len(keys) == 0 {
		return growth, nil
	}
	l.mu.Lock() // before taking the view, so that every write is pending or in the view
	defer l.mu.Unlock()
	view := l.backend.Node.State()
	if view == nil {
		return nil, rpctypes.ErrGRPCStopped
	}
	growth = leaseGrowth{}
	for _, k := range keys {
		if next, ok := view.Leases.NextKey(k.lease, k.key); !ok || next != k.key {
			growth[k.lease] += endingBytes(1, int64(len(k.key)))
		}
	}
	for id, bytes := range growth {
		if endingBytes(view.Leases.KeySizes(id))+l.pending[id]+bytes > memory.LargestCall(l.backend.Memory) {
			return nil, status.Errorf(codes.ResourceExhausted, "holdfast: with more keys, the expiry of lease "+
				"%016x does not fit into the server's memory limit: use another lease", id)
		}
	}
	for id, bytes := range growth {
		l.pending[id] += bytes
	}
	return growth, nil
}

func (l *leaseSizes) release(growth leaseGrowth) {
	if len(growth) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, bytes := range growth {
		l.pending[id] -= bytes
		invariants.Check(l.pending[id] >= 0, "the growth of a lease was released twice")
		if l.pending[id] == 0 {
			delete(l.pending, id)
		}
	}
}
