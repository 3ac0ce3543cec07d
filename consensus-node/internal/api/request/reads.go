package request

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// read is one call that is answered from a read snapshot (node.View).
type read struct {
	*arrival
	call    *consensusv1.Call
	keys    keyRead
	run     readFunc               // set if keys is not
	memory  func(*node.View) int64 // see work
	wait    readWait
	long    bool       // it runs on its own goroutine, and can be cancelled
	turn    *pacedRead // set once a long read of keys has been admitted
	allowed bool       // the permission has been checked; never set for a read of keys
	// sourceAwaited is set once the read has waited for the source of an import; see awaitSource.
	sourceAwaited bool
}

// from runs the read and returns the encoded response and its revision.
func (r read) from(view *node.View) ([]byte, int64, error) {
	if r.run == nil {
		if err := checkLatestRead(view.View, r.call, r.keys, r.sourceAwaited); err != nil {
			return nil, 0, err
		}
		data, err := r.dispatcher.encodeKeys(r.ctx, view, r.keys, r.turn, int(r.call.GetResponseBytesMax()), nil)
		return data, view.KV.Revision(), err
	}
	if r.memory != nil {
		release, err := r.dispatcher.LongReads.Hold(r.ctx, claimOf(r.call, r.memory(view)))
		if err != nil {
			return nil, 0, err
		}
		defer release()
	}
	response, err := r.run(r.ctx, view)
	if err != nil {
		return nil, 0, err
	}
	data, err := r.dispatcher.backend.Marshal(response)
	return data, revisionOf(response), err
}

// startRead decides what a read must wait for. It returns the read if that can share a snapshot with others: the
// caller passes it to runLocal if it has waitRevision, and otherwise to joinRound. Any other read is started or
// redirected here, and the result is zero.
func (a *arrival) startRead(call *consensusv1.Call, w *work) read {
	d := a.dispatcher
	r := read{arrival: a, call: call, keys: w.keys, run: w.read, long: w.long || w.keys.visitsMany(d.backend.Node.Keys(), call)}
	r.memory = w.memory
	r.wait = d.lag.waitFor(readTraits{linear: w.linear, keys: w.read == nil, periodic: call.GetPeriodic() && !r.long})
	if r.wait == redirectToLeader {
		a.answer(call, d.backend.Redirect(a.ctx, call, d.backend.Raft.Status().Leader))
		return read{}
	}
	if r.long {
		r = a.long.begin(call.GetId(), r)
	}
	if r.wait == waitHeartbeat || r.wait == waitRevision && r.long { // it would delay the others
		go d.runAlone(r, r.wait, nil)
		return read{}
	}
	return r
}

// runLocal answers reads from the current snapshot. One that needs a later revision gets its own goroutine.
func (d *Dispatcher) runLocal(reads ...read) {
	view, err := d.backend.Node.Current()
	if err != nil {
		fail(err, reads...)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.wait == waitRevision && r.call.GetMinRevision() > view.KV.Revision() {
			go d.runAlone(r, waitRevision, nil)
		} else {
			r.progress.running.Pass(r.progress.Began)
			d.run(r, view)
		}
	}
}

// runAlone does a wait for one read, and then answers it.
//
// A serializable read that failed with the error first is repeated with waitReadIndex, and fails with first if that
// wait does. Followers learn of commits late, so the client may know of a revision or a permission that this member
// does not have yet. STM clients read this way.
func (d *Dispatcher) runAlone(r read, wait readWait, first error) {
	r.wait, r.turn = wait, nil // a turn ends with the first attempt
	view, err := d.lag.await(r.ctx, r.call, wait, 0)
	if err != nil {
		fail(cmp.Or(first, err), r)
		return
	}
	defer view.Release()
	r.progress.running.Pass(stage.Now())
	d.run(r, view)
}

// joinRound queues reads for the next read index.
func (d *Dispatcher) joinRound(reads ...read) {
	for _, r := range reads {
		r.progress.joined.Pass(r.progress.Began)
	}
	if d.round.add(reads) {
		go func() {
			for reads := d.round.take(); len(reads) > 0; reads = d.round.take() {
				d.runRound(reads)
			}
		}()
	}
}

// runRound waits for one read index and answers the reads that share it. The member may have caught up or begun to lag
// while they were queued, so its state at the start of the round sets the timeout.
func (d *Dispatcher) runRound(reads []read) {
	timeout, mayLag := d.backend.Limits.RequestTimeout, d.lag.state() != current
	if mayLag {
		timeout = min(timeout, d.backend.Timing().Of(catchUpTimeout))
	} else if reads = d.releaseSerializable(reads); len(reads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	view, err := d.linearize(ctx, reads)
	switch {
	case err == nil:
		d.lag.caughtUp.Store(true)
	case mayLag && ctx.Err() != nil:
		d.lag.late.Store(true)
		leader := d.backend.Raft.Status().Leader
		if leader == 0 {
			reads = d.releaseSerializable(reads)
		}
		for _, r := range reads {
			r.answerRead(r.call, d.backend.Redirect(r.ctx, r.call, leader))
		}
		return
	default:
		fail(err, reads...)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.long && r.run != nil { // run starts the goroutine for a long read of keys
			go func(r read) { d.runLocal(r) }(r) // the current snapshot is at least as recent as view
		} else {
			d.run(r, view)
		}
	}
}

// linearize is Node.Linearize for the reads of a round, in whose progress it marks the two steps.
func (d *Dispatcher) linearize(ctx context.Context, reads []read) (*node.View, error) {
	began := stage.Now()
	for i := range reads {
		reads[i].progress.asked.Pass(began)
	}
	index, err := d.backend.Raft.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	indexed := stage.Now()
	for i := range reads {
		reads[i].progress.indexed.Pass(indexed)
	}
	view, err := d.backend.Node.AtIndex(ctx, index)
	if err != nil {
		return nil, err
	}
	applied := stage.Now()
	for i := range reads {
		reads[i].progress.running.Pass(applied)
	}
	d.round.observe(applied.Sub(began))
	return view, nil
}

// releaseSerializable starts the serializable reads of a round without a read index, and returns the other reads.
func (d *Dispatcher) releaseSerializable(reads []read) []read {
	return slices.DeleteFunc(reads, func(r read) bool {
		if r.wait == waitCatchUpIfLeader {
			go d.runAlone(r, waitRevision, nil)
		}
		return r.wait == waitCatchUpIfLeader
	})
}

// fail answers reads with an error.
func fail(err error, reads ...read) {
	for _, r := range reads {
		r.answerRead(r.call, r.dispatcher.backend.Failed(r.ctx, r.call, err))
	}
}

// run checks the caller's permission and answers a read from the read snapshot view.
func (d *Dispatcher) run(r read, view *node.View) {
	if r.run == nil && d.lag.withholdsKeys(r.call) {
		fail(errLeftOut, r)
		return
	}
	switch v, _, refusal := d.decide(view.View, r.call, r.wait != waitRevision); {
	case v == allow, r.allowed:
		d.answerFrom(r, view)
	case v == catchUp:
		go d.runAlone(r, waitReadIndex, refusal)
	default:
		fail(refusal, r)
	}
}

// answerFrom answers a permitted read, or moves it to the queue of long reads.
func (d *Dispatcher) answerFrom(r read, view *node.View) {
	if r.long && r.run == nil && r.turn == nil {
		go d.runLong(r)
		return
	}
	response, revision, err := r.from(view)
	if errors.Is(err, errAwaitSource) {
		d.runAfterSource(r)
		return
	}
	if errors.Is(err, errLong) {
		r.long = true
		go d.runLong(r.arrival.long.begin(r.call.GetId(), r))
		return
	}
	if errors.Is(err, rpctypes.ErrGRPCFutureRev) && r.wait == waitRevision && d.backend.CanCatchUp() {
		go d.runAlone(r, waitReadIndex, err)
		return
	}
	if bytes := withheldBytes(err); bytes > 0 {
		r.answerRead(r.call, &consensusv1.Answer{
			Id: r.call.GetId(), WithheldBytes: bytes, Revision: revision, AuthVersion: uint64(view.Auth.Version()),
		})
		return
	}
	if err != nil {
		fail(err, r)
		return
	}
	answer := &consensusv1.Answer{
		Id: r.call.GetId(), Response: response, Revision: revision, AuthVersion: uint64(view.Auth.Version()),
	}
	if r.call.GetMethod() == consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE {
		answer.GrantedSequence = grantedSequence(view, r.call)
	}
	r.answerRead(r.call, answer)
}
