package request

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// The memory of a long read for each key, in bytes. It holds a reference to the stored value, and also the
// key's entry in the index if it is keys-only, sorted or filtered.
const (
	plainKeyBytes = 80
	builtKeyBytes = 128
)

// partTimeout limits how long a read snapshot stays open for a proxy that does not take the next part.
const partTimeout = 10 * timing.T

// memoryBytes returns the memory that a read needs besides its response. Unless a quick upper limit is small, it takes
// a long read of its own to count the keys that the read holds, which may be few of those in the index.
func (d *Dispatcher) memoryBytes(ctx context.Context, call *consensusv1.Call, k keyRead) (bytes int64, err error) {
	keys := d.backend.Node.Keys()
	if keys == nil {
		return 0, rpctypes.ErrGRPCStopped
	}
	// Sorting by value expands compressed values, which must be measured. Plain values stay in the read snapshot.
	expands := func(r *pb.RangeRequest) bool {
		return r.GetSortTarget() == pb.RangeRequest_VALUE && d.backend.Store.Compressible()
	}
	mustMeasure := false
	k.eachRange(func(r *pb.RangeRequest) { mustMeasure = mustMeasure || expands(r) })
	atMost := k.cost(func(r *pb.RangeRequest) int64 { return keyBytes(r) * keys.CollectsAtMost(r) })
	if atMost <= unreservedBytes && !mustMeasure {
		return atMost, nil
	}
	err = d.whenAdmitted(ctx, call, keyRead{}, func(view *node.View, turn *pacedRead) error {
		paced := view.KV.Paced(turn.Step)
		measure := func(r *pb.RangeRequest) int64 {
			if expands(r) {
				size := paced.MeasureRange(r, view.Values)
				return builtKeyBytes*size.Collected + size.SortedBytes
			}
			return keyBytes(r) * paced.Collects(r)
		}
		// A transaction reserves its larger branch if it can, because its comparisons may change before it runs.
		if bytes = k.cost(measure); k.txn != nil && bytes > d.LongReads.Memory.Capacity() {
			taken := keyRead{txn: &pb.TxnRequest{Success: paced.TakenBranch(k.txn, view.Values)}}
			bytes = taken.cost(measure)
		}
		return turn.Err()
	})
	return bytes, err
}

// keyBytes returns the memory that a range needs for each key that it holds, without expanded values.
func keyBytes(r *pb.RangeRequest) int64 {
	switch {
	case mvcc.IsPlain(r):
		return plainKeyBytes
	case r.GetSortTarget() == pb.RangeRequest_VALUE:
		return builtKeyBytes + mvcc.DecodedKeyBytes
	}
	return builtKeyBytes
}

// claimOf returns the claim of a call for the given memory.
func claimOf(call *consensusv1.Call, bytes int64) memory.Claim {
	client := memory.Client{Identity: call.GetIdentity(), Connection: call.GetConnection()}
	return memory.Claim{Client: client, Cost: bytes, HeldBytes: len(call.GetRequest())}
}

// whenAdmitted waits until a long read may run, and calls read with the current read snapshot. The caller must hold no
// snapshot, because the wait can be long.
func (d *Dispatcher) whenAdmitted(
	ctx context.Context, call *consensusv1.Call, k keyRead, read func(*node.View, *pacedRead) error,
) error {
	bytes, err := d.memoryBytes(ctx, call, k)
	if err != nil {
		return err
	}
	turn, err := d.LongReads.Begin(ctx, claimOf(call, bytes))
	if err != nil {
		return err
	}
	defer turn.End()
	view, err := d.backend.Node.Current()
	if err != nil {
		return err
	}
	defer view.Release()
	return read(view, turn)
}

// runLong answers a long read of keys.
func (d *Dispatcher) runLong(r read) {
	err := d.whenAdmitted(r.ctx, r.call, r.keys, func(view *node.View, turn *pacedRead) error {
		r.turn = turn
		d.run(r, view)
		return nil
	})
	if err != nil {
		fail(err, r)
	}
}

// sendParts streams the encoded response of a Range or a read-only Txn in parts. A proxy asks for it after it has reserved
// the memory for a response that was too large for an answer. The node never holds the whole response.
func (d *Dispatcher) sendParts(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	began := time.Now()
	w, err := d.parse(call)
	if err != nil {
		return err
	}
	if w.keys == (keyRead{}) {
		return status.Error(codes.InvalidArgument, "only a read can be answered in parts")
	}
	if err := d.catchUp(ctx, call, w); err != nil {
		return err
	}
	if err := send(&consensusv1.StreamPart{}, 0); err != nil { // ends the proxy's timeout for the first part
		return err
	}
	err = d.whenAdmitted(ctx, call, w.keys, func(view *node.View, turn *pacedRead) error {
		revision := view.KV.Revision()
		_, err := d.encodeKeys(ctx, view, w.keys, turn, 0, func(data []byte, total int) error {
			part := &consensusv1.StreamPart{Response: data, Revision: revision, TotalBytes: int64(total)}
			return turn.Blocked(func() error {
				return grpcserver.SendWithin(d.backend.Limits.Timing.Of(partTimeout), func() error { return send(part, revision) })
			})
		})
		return err
	})
	d.backend.Observer.Request(d.handler(call.GetMethod()).readKind, err != nil, time.Since(began), trace.TraceID{})
	return err
}

// catchUp waits until this member's state is recent enough for a streamed read of keys.
func (d *Dispatcher) catchUp(ctx context.Context, call *consensusv1.Call, w work) error {
	var asked int64
	w.keys.eachRange(func(r *pb.RangeRequest) { asked = max(asked, r.GetRevision()) })
	wait := d.lag.waitFor(readTraits{linear: w.linear, keys: true}) //nolint:contextcheck // its probe serves all reads
	view, err := d.lag.await(ctx, call, wait, asked)
	if err != nil {
		return err
	}
	if p, ok := ctx.(*progress); ok {
		p.running.Pass(stage.Now())
	}
	state := view.View
	view.Release()
	if d.lag.withholdsKeys(call) {
		return errLeftOut
	}
	if err := checkLatestRead(state, call, w.keys, false); !errors.Is(err, errAwaitSource) {
		return err
	}
	if view, err = d.awaitSource(ctx); err != nil {
		return err
	}
	defer view.Release()
	return checkLatestRead(view.View, call, w.keys, true)
}
