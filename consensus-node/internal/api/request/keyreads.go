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

// From so many keys on a read is long: fewer take about as much time as to give it a goroutine and a context. So it is if it wants a further
// value when it has so many bytes.
const (
	manyKeys  = 16
	manyBytes = 64 << 10
)

// errLong ends a read that was taken for short. It is made again as a long one.
var errLong = errors.New("the read is a long one")

// keyRead is a range or a read-only transaction, whichever is set. The zero value stands for reads of other things.
type keyRead struct {
	one *pb.RangeRequest
	txn *pb.TxnRequest
}

// several tells whether it may be of more than one key.
func (k keyRead) multiKey() bool { return k.txn != nil || len(k.one.GetRangeEnd()) > 0 }

// many tells whether it visits many of these keys, or may once they are at the revision that the call waits for. Whatever its limit, a range visits
// all of its own: they are counted, and sorted before the limit cuts. keys is nil where the node has stopped.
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

// readKeys is the readFunc of a keyRead. Unless it is long it may end with errLong.
func (d *Dispatcher) readKeys(ctx context.Context, view *node.View, k keyRead, long bool) (data []byte, revision int64, err error) {
	if !long && k.visitsMany(view.KV, nil) { // they have become so since it came
		return nil, 0, errLong
	}
	encoder := d.encoders.Get().(*mvcc.Encoder) //nolint:forcetypeassert // the pool holds nothing else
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

// keyValues are the values for a read of several keys. They fail when its context has ended, at which etcd looks before each value too, and when a
// short read has had enough.
type keyValues struct {
	ctx    context.Context //nolint:containedctx // of the read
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
