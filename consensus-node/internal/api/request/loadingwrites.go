package request

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/memory"
)

// Apply cannot wait for memory, and cannot refuse a write. So a write that loads key-values or deletes
// a range is measured and gets its memory before it is proposed.

const (
	// loadedCopies is how often the node holds such a key-value: decoded, in the response, and in the message
	// to the proxy.
	loadedCopies = 3
	// inlineKeys is the number of keys from which a write is measured on its own goroutine.
	inlineKeys = 128
)

// alone returns the work.returns of a write that is not a transaction.
func alone(op *pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: []*pb.RequestOp{op}} }

// submitLoading is submit for a write that has work.returns. It does not block.
func (a *arrival) submitLoading(call *consensusv1.Call, w *work) {
	d := a.dispatcher
	if size, ok := d.measureFew(w.returns); ok && !d.mustDecide(size) {
		if size == (mvcc.Size{}) {
			d.submit(a, call, w)
			return
		}
		if a.withhold(call, size) {
			return
		}
		if release := d.LongReads.TryHold(loadedBytes(size)); release != nil {
			d.submit(a.releasing(release), call, w)
			return
		}
	}
	go a.long.isolate(call.GetId(), a, 0).submitWhenFree(call, w.clone())
}

// measureFew returns the size of a write, unless that means visiting many keys.
func (d *Dispatcher) measureFew(write *pb.TxnRequest) (_ mvcc.Size, ok bool) {
	view, err := d.backend.Node.Current()
	if err != nil {
		return mvcc.Size{}, true // the proposal fails too
	}
	defer view.Release()
	left := inlineKeys
	many := mvcc.AnyLoaded(write, func(r *pb.RangeRequest) bool {
		left -= view.KV.Visits(r.GetKey(), r.GetRangeEnd(), left)
		return left <= 0
	})
	if many {
		return mvcc.Size{}, false
	}
	return view.KV.MeasureTxn(write, view.Values), true
}

// submitWhenFree measures a write as a long read, and submits it once it has its memory.
func (a *arrival) submitWhenFree(call *consensusv1.Call, w *work) {
	d := a.dispatcher
	size, ok := d.measureFew(w.returns)
	if !ok {
		err := d.whenAdmitted(a.ctx, call, keyRead{}, func(view *node.View, turn *pacedRead) error {
			size = view.KV.Paced(turn.Step).MeasureTxn(w.returns, view.Values)
			return turn.Err()
		})
		if err != nil {
			a.answer(call, d.backend.Refused(a.ctx, call, err))
			return
		}
	}
	if d.mustDecide(size) && a.submitSmallBranch(call, w) {
		return
	}
	if a.withhold(call, size) {
		return
	}
	if release := a.hold(call, loadedBytes(size)); release != nil {
		d.submit(a.releasing(release), call, w)
	}
}

// hold waits for the memory of a write. If that fails, it answers the call and returns nil.
func (a *arrival) hold(call *consensusv1.Call, bytes int64) (release func()) {
	claim := claimOf(call, bytes)
	claim.Timeout = callerTimeout(call) / 2
	claim.Throttled = true // a proxy limits its writes in flight
	release, err := a.dispatcher.LongReads.Hold(a.ctx, claim)
	if err != nil {
		a.answer(call, a.dispatcher.backend.Failed(a.ctx, call, err))
		return nil
	}
	return release
}

// mustDecide reports whether a transaction could be refused because of a branch that it does not take.
func (d *Dispatcher) mustDecide(size mvcc.Size) bool {
	return size.Undecided && loadedBytes(size) > d.LongReads.Memory.Capacity()
}

// submitSmallBranch evaluates the comparisons of a transaction, and submits it if its branch fits into the
// memory queue. It returns false if it has neither submitted nor answered the call.
//
// It holds the whole queue from before the evaluation. Otherwise rival transactions would all be measured
// by the branch of the winner, and then take the large one together.
func (a *arrival) submitSmallBranch(call *consensusv1.Call, w *work) bool {
	d := a.dispatcher
	capacity := d.LongReads.Memory.Capacity()
	release := a.hold(call, capacity)
	if release == nil {
		return true
	}
	holding := a.releasing(release)
	var size mvcc.Size
	err := d.whenAdmitted(a.ctx, call, keyRead{}, func(view *node.View, turn *pacedRead) error {
		size = view.KV.Paced(turn.Step).MeasureTakenBranch(w.returns, view.Values)
		return turn.Err()
	})
	if err != nil {
		holding.answer(call, d.backend.Refused(a.ctx, call, err))
		return true
	}
	if loadedBytes(size) > capacity {
		release()
		return false
	}
	if !holding.withhold(call, size) {
		d.submit(holding, call, w)
	}
	return true
}

// withhold answers a write without proposing it, and reports whether it did. That is an error if the write
// can never fit. If only the caller's limit is too low, the caller repeats the write once it has the memory.
func (a *arrival) withhold(call *consensusv1.Call, size mvcc.Size) bool {
	b := a.dispatcher.backend
	if err := memory.FitsEver(b.Memory, loadedBytes(size)); err != nil {
		a.answer(call, b.Failed(a.ctx, call, err))
		return true
	}
	if bytesMax := call.GetResponseBytesMax(); bytesMax == 0 || size.Bytes <= bytesMax {
		return false
	}
	a.answer(call, &consensusv1.Answer{Id: call.GetId(), WithheldBytes: size.Bytes})
	return true
}

// loadedBytes returns the memory that the node needs for a write of the given size.
func loadedBytes(size mvcc.Size) int64 {
	return loadedCopies*size.Bytes + mvcc.DecodedKeyBytes*size.Keys + builtKeyBytes*size.Collected +
		size.SortedBytes + mvcc.DeletionBytes(size.Deleted, size.DeletedKeyBytes)
}

// releasing returns a copy of the arrival that calls release when it has answered.
func (a *arrival) releasing(release func()) *arrival {
	own := *a
	own.reply = func(call *consensusv1.Call, answer *consensusv1.Answer) {
		a.reply(call, answer)
		release()
	}
	return &own
}
