package request

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// A read is long, and gets its own goroutine, if it visits manyKeys keys or needs another value after reading
// manyBytes. A smaller read costs about as much as creating a goroutine and a context for it.
const (
	manyKeys  = 16
	manyBytes = 64 << 10
)

// errLong aborts a read that turned out to be long, so that it restarts on its own goroutine.
var errLong = errors.New("read is too large to run inline")

// keyRead is either a range or a read-only transaction. It is zero for all other reads.
type keyRead struct {
	one *pb.RangeRequest
	txn *pb.TxnRequest
}

// multiKey reports whether the read can cover more than one key.
func (k keyRead) multiKey() bool { return k.txn != nil || len(k.one.GetRangeEnd()) > 0 }

// visitsMany reports whether the read visits manyKeys keys, or may do so at the revision that the call
// waits for. A range visits all of its keys regardless of its limit, to count and sort them. keys is nil
// if the node has stopped.
func (k keyRead) visitsMany(keys *mvcc.View, call *consensusv1.Call) bool {
	if !k.multiKey() || keys == nil {
		return false
	}
	left := manyKeys
	count := func(key, end []byte) {
		if left > 0 {
			left -= keys.Visits(key, end, left)
		}
	}
	if k.one != nil {
		count(k.one.GetKey(), k.one.GetRangeEnd())
	}
	for _, c := range k.txn.GetCompare() {
		count(c.GetKey(), c.GetRangeEnd())
	}
	for _, branch := range [][]*pb.RequestOp{k.txn.GetSuccess(), k.txn.GetFailure()} {
		for _, op := range branch {
			count(op.GetRequestRange().GetKey(), op.GetRequestRange().GetRangeEnd())
		}
	}
	return left <= 0 || call.GetMinRevision() > keys.Revision()
}

// readKeys runs a keyRead and returns the encoded response. Unless long is set, it may return errLong.
func (d *Dispatcher) readKeys(ctx context.Context, view *node.View, k keyRead, long bool) (data []byte, revision int64, err error) {
	if !long && k.visitsMany(view.KV, nil) { // keys were added since the call arrived
		return nil, 0, errLong
	}
	encoder := d.encoders.Get().(*mvcc.Encoder) //nolint:forcetypeassert // the pool holds only encoders
	defer d.encoders.Put(encoder)
	values := mvcc.Encoded(view.Values)
	if k.multiKey() {
		values = &keyValues{ctx: ctx, values: values, long: long}
	}
	if long {
		encoder.Ended = ctx.Err
		defer func() { encoder.Ended = nil }()
	}
	revision = view.KV.Revision()
	header := d.backend.Header(revision)
	if k.txn != nil {
		data, ops, err := encoder.Txn(view.KV, d.backend.Buffers, k.txn, values, header)
		d.backend.Observer.Ops(ops)
		return data, revision, err
	}
	began := time.Now()
	if data, err = encoder.Range(view.KV, d.backend.Buffers, k.one, values, header); !errors.Is(err, errLong) {
		d.backend.Observer.Ranged(err != nil, time.Since(began))
	}
	return data, revision, err
}

// keyValues supplies the values of a multi-key read. Like etcd, it checks the context before each
// value. It returns errLong once a short read has read manyBytes.
type keyValues struct {
	ctx    context.Context //nolint:containedctx // the read's context
	values mvcc.Encoded
	long   bool
	bytes  int
}

func (b *keyValues) ended() error {
	if !b.long && b.bytes >= manyBytes {
		return errLong
	}
	return b.ctx.Err()
}

func (b *keyValues) Value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	if err := b.ended(); err != nil {
		return nil, err
	}
	kv, err := b.values.Value(rev)
	b.bytes += len(kv.GetValue())
	return kv, err
}

func (b *keyValues) Encoded(rev mvcc.Revision) ([]byte, error) {
	if err := b.ended(); err != nil {
		return nil, err
	}
	data, err := b.values.Encoded(rev)
	b.bytes += len(data)
	return data, err
}
