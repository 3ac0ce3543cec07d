package request

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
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
	for _, c := range k.txn.GetCompare() {
		count(c.GetKey(), c.GetRangeEnd())
	}
	k.eachRange(func(r *pb.RangeRequest) { count(r.GetKey(), r.GetRangeEnd()) })
	return left <= 0 || call.GetMinRevision() > keys.Revision()
}

// eachRange calls fn for the range, or for those in both branches of the transaction.
func (k keyRead) eachRange(fn func(*pb.RangeRequest)) {
	if k.one != nil {
		fn(k.one)
	}
	for _, branch := range [][]*pb.RequestOp{k.txn.GetSuccess(), k.txn.GetFailure()} {
		for _, op := range branch {
			fn(op.GetRequestRange())
		}
	}
}

// cost returns the cost of the range, or the total for the costlier branch of the transaction.
func (k keyRead) cost(of func(*pb.RangeRequest) int64) (cost int64) {
	if k.one != nil {
		return of(k.one)
	}
	for _, branch := range [][]*pb.RequestOp{k.txn.GetSuccess(), k.txn.GetFailure()} {
		var total int64
		for _, op := range branch {
			total += of(op.GetRequestRange())
		}
		cost = max(cost, total)
	}
	return cost
}

// encodeKeys runs a keyRead and returns the encoded response. turn is set for a long read; any other may fail
// with errLong. bytesMax and send are the fields of mvcc.Encoder.
func (d *Dispatcher) encodeKeys(
	ctx context.Context, view *node.View, k keyRead, turn *pacedRead, bytesMax int, send func([]byte, int) error,
) (data []byte, err error) {
	keys, values := view.KV, mvcc.Rows(view.Values)
	if turn == nil && k.visitsMany(keys, nil) { // keys were added since the call arrived
		return nil, errLong
	}
	encoder := d.encoders.Get().(*mvcc.Encoder) //nolint:forcetypeassert // the pool holds only encoders
	defer d.encoders.Put(encoder)
	if k.multiKey() {
		values = &keyValues{ctx: ctx, values: values, turn: turn}
	}
	if encoder.BytesMax = bytesMax; turn != nil {
		keys, encoder.Ended, encoder.Send = keys.Paced(turn.Step), turn.Step, send
		if send != nil { // the response may displace its own rows from the page cache
			encoder.Copying = view.Values.Readahead()
		}
		defer func() {
			encoder.Ended, encoder.Send, encoder.Copying = nil, nil, nil
			if stopped := turn.Err(); stopped != nil { // a scan may have ended early
				data, err = nil, stopped
			}
		}()
	} else if !d.shortRead.Load() {
		d.shortRead.Store(true)
	}
	header := d.backend.Header(keys.Revision())
	if k.txn != nil {
		data, ops, err := encoder.Txn(keys, d.backend.Buffers, k.txn, values, header)
		d.backend.Observer.Ops(ops)
		return data, err
	}
	began := time.Now()
	if data, err = encoder.Range(keys, d.backend.Buffers, k.one, values, header); err == nil || !errors.Is(err, errLong) && withheldBytes(err) == 0 {
		d.backend.Observer.Ranged(err != nil, time.Since(began))
	}
	return data, err
}

// withheldBytes returns the size of the response if err means that it exceeds the caller's limit, and otherwise 0.
func withheldBytes(err error) int64 {
	if large, ok := errors.AsType[*mvcc.TooLargeError](err); ok {
		return large.Bytes
	}
	return 0
}

// keyValues supplies the values of a multi-key read. Like etcd, it checks the context before each
// value. It returns errLong once a short read has read manyBytes.
type keyValues struct {
	ctx    context.Context //nolint:containedctx // the read's context
	values mvcc.Rows
	turn   *pacedRead // nil for a short read
	bytes  int
}

func (b *keyValues) ended() error {
	if b.turn != nil {
		return b.turn.Step()
	}
	if b.bytes >= manyBytes {
		return errLong
	}
	return b.ctx.Err()
}

// Value returns a key-value that aliases the read snapshot, which outlives the encoding of the response.
func (b *keyValues) Value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	data, err := mvcc.Encoded(b, rev)
	if err != nil {
		return nil, err
	}
	return dbformat.Decode(data)
}

func (b *keyValues) Row(rev mvcc.Revision) ([]byte, error) {
	if err := b.ended(); err != nil {
		return nil, err
	}
	data, err := b.values.Row(rev)
	b.bytes += compressed.Size(data)
	return data, err
}

func (b *keyValues) Expand(dst, row []byte) ([]byte, error) { return b.values.Expand(dst, row) }
