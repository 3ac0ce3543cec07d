package request

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/attribute"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/longread"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// read is one call that is answered from a read snapshot (node.View).
type read struct {
	*arrival
	call    *consensusv1.Call
	keys    keyRead
	run     readFunc // set if keys is not
	linear  bool
	mayLag  bool // a serializable read that is linearizable only while this member may lag
	long    bool
	turn    *longread.Read // set once a long read of keys has been admitted
	allowed bool           // the permission has been checked; never set for a read of keys
}

// from runs the read and returns the encoded response and its revision.
func (r read) from(view *node.View) ([]byte, int64, error) {
	if r.run == nil {
		data, err := r.dispatcher.encodeKeys(r.ctx, view, r.keys, r.turn, int(r.call.GetResponseBytesMax()), nil)
		return data, view.KV.Revision(), err
	}
	response, err := r.run(r.ctx, view)
	if err != nil {
		return nil, 0, err
	}
	data, err := r.dispatcher.backend.Marshal(response)
	return data, revisionOf(response), err
}

// readLinear answers reads from a read snapshot that includes every write acknowledged before the call.
func (d *Dispatcher) readLinear(reads ...read) {
	if d.round.add(reads) {
		go func() {
			for reads := d.round.take(); len(reads) > 0; reads = d.round.take() {
				d.readRound(reads)
			}
		}()
	}
}

// readRound answers reads that share a read index. A long read gets its own goroutine, so that it does
// not delay the others.
func (d *Dispatcher) readRound(reads []read) {
	timeout, mayLag := d.backend.Limits.RequestTimeout, d.lag.mayLag()
	if mayLag {
		timeout = min(timeout, d.backend.Timing().Of(catchUpTimeout))
	} else if reads = d.readWithoutBarrier(reads); len(reads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	began := time.Now()
	view, err := d.backend.Node.Linearize(ctx)
	switch {
	case err == nil:
		d.round.observe(time.Since(began))
		d.lag.caughtUp.Store(true)
	case mayLag && ctx.Err() != nil:
		d.lag.late.Store(true)
		leader := d.backend.Raft.Status().Leader
		if leader == 0 {
			reads = d.readWithoutBarrier(reads)
		}
		for _, r := range reads {
			r.answerRead(r.call, d.backend.Redirect(r.ctx, r.call, leader))
		}
		return
	default:
		d.failReads(reads, err)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.long && r.run != nil { // run starts the goroutine for a long read of keys
			go d.readCurrent(r)
			continue
		}
		d.run(r, view)
	}
}

// readPeriodic answers a read that can wait for the leader's next heartbeats. It stays out of the rounds, where it
// would delay other reads.
func (d *Dispatcher) readPeriodic(r read) {
	ctx, cancel := context.WithTimeout(r.ctx, d.backend.Limits.RequestTimeout)
	defer cancel()
	view, err := d.backend.Linearize(ctx, true)
	if err != nil {
		d.failReads([]read{r}, err)
		return
	}
	defer view.Release()
	d.lag.caughtUp.Store(true)
	d.run(r, view)
}

// readWithoutBarrier serves, without a read index, the serializable reads that were queued for one only
// because this member might lag. It returns the other reads.
func (d *Dispatcher) readWithoutBarrier(reads []read) []read {
	return slices.DeleteFunc(reads, func(r read) bool {
		if r.mayLag {
			r.linear = false
			go d.readSerializable(r)
		}
		return r.mayLag
	})
}

func (d *Dispatcher) failReads(reads []read, err error) {
	for _, r := range reads {
		r.answerRead(r.call, d.backend.Failed(r.ctx, r.call, err))
	}
}

// readCurrent answers a read from the current read snapshot, which is at least as recent as the one that the
// read's batch was given.
func (d *Dispatcher) readCurrent(r read) {
	view, err := d.backend.Node.Current()
	if err != nil {
		d.failReads([]read{r}, err)
		return
	}
	defer view.Release()
	d.run(r, view)
}

// readLocal answers serializable reads. One that is long or must wait gets its own goroutine.
func (d *Dispatcher) readLocal(reads []read) {
	view, err := d.backend.Node.Current()
	if err != nil {
		d.failReads(reads, err)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.long || r.call.GetMinRevision() > view.KV.Revision() {
			go d.readSerializable(r)
			continue
		}
		d.run(r, view)
	}
}

// readSerializable answers a serializable read once this member has the revision that the client saw.
func (d *Dispatcher) readSerializable(r read) {
	bounded, cancel := context.WithTimeout(r.ctx, d.backend.Timeout(r.call))
	defer cancel()
	view, err := d.backend.Node.AtRevision(bounded, r.call.GetMinRevision())
	if err != nil {
		d.failReads([]read{r}, err)
		return
	}
	defer view.Release()
	d.run(r, view)
}

// readAhead repeats a serializable read that failed, after catching up, and fails with the first error if
// it cannot. Followers learn of commits late, so the client may know of a revision or a permission that
// this member does not have yet. STM clients read this way.
func (d *Dispatcher) readAhead(r read, first error) {
	r.linear, r.turn = true, nil // the turn ends with the first attempt
	bounded, cancel := context.WithTimeout(r.ctx, d.backend.Timeout(r.call))
	defer cancel()
	view, err := d.backend.Node.Linearize(bounded)
	if err != nil {
		d.failReads([]read{r}, first)
		return
	}
	defer view.Release()
	d.run(r, view)
}

// run checks the caller's permission and answers a read from the read snapshot view.
func (d *Dispatcher) run(r read, view *node.View) {
	switch v, _, refusal := d.decide(view.View, r.call, r.linear); {
	case v == allow, r.allowed:
		d.answerFrom(r, view)
	case v == catchUp:
		go d.readAhead(r, refusal)
	default:
		r.answerRead(r.call, d.backend.Failed(r.ctx, r.call, refusal))
	}
}

// answerFrom answers a permitted read, or moves it to the queue of long reads.
func (d *Dispatcher) answerFrom(r read, view *node.View) {
	if r.long && r.run == nil && r.turn == nil {
		go d.readLong(r)
		return
	}
	span := d.backend.StartSpan(r.call, "holdfast.consensus/read")
	response, revision, err := r.from(view)
	if span != nil {
		span.SetAttributes(attribute.Int64("holdfast.revision", revision))
		span.End()
	}
	if errors.Is(err, errLong) {
		r.long = true
		go d.readLong(r.arrival.long.begin(r.call.GetId(), r))
		return
	}
	if errors.Is(err, rpctypes.ErrGRPCFutureRev) && !r.linear && d.backend.Raft.Status().Leader != 0 {
		go d.readAhead(r, err)
		return
	}
	if bytes := withheldBytes(err); bytes > 0 { // not observed, because the caller repeats the read
		r.answer(r.call, &consensusv1.Answer{Id: r.call.GetId(), WithheldBytes: bytes, Revision: revision, AuthVersion: uint64(view.Auth.Version())})
		return
	}
	if err != nil {
		r.answerRead(r.call, d.backend.Failed(r.ctx, r.call, err))
		return
	}
	r.answerRead(r.call, &consensusv1.Answer{Id: r.call.GetId(), Response: response, Revision: revision, AuthVersion: uint64(view.Auth.Version())})
}
