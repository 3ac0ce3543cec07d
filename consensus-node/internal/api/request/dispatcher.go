// Package request is the path of every client call through a node, whether it comes from a proxy's
// stream, from a proxy in the same process or from the admin port.
//
// Dispatcher.admit decides whether the call may run. The method's entry in the handler table then
// validates the request as etcd's API layer does, and fixes the values that apply must not choose, such as
// generated lease IDs and the minimum TTL. The caller's permission is checked next (authorize.go). Writes
// go to the packer, which batches them into Raft entries. For a read, waitFor decides what it must wait for. It
// then waits, alone or in a round with others, and runs on a read snapshot (node.View).
//
// To add an RPC, add a row to services/api and an entry to Dispatcher.newHandlers.
package request

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Config holds the dependencies of a Dispatcher.
type Config struct {
	Backend     *backend.Backend
	Guard       *writeguard.Guard
	Maintenance *maintenance.Service
	Membership  *membership.Manager
	Auth        *authorize.Service
	// Forward sends a call to the leader.
	Forward func(ctx context.Context, leader uint64, call *consensusv1.Call) (*consensusv1.Answer, error)
	// AskOwner sends a batch of one request to the lease-service instance that it names.
	AskOwner func(context.Context, *leasev1.KeepAliveBatch) (*leasev1.KeepAliveAnswer, error)
	// SubmitRevoke queues a revoke whose renewals are blocked in an epoch of the lease-service membership.
	SubmitRevoke func(epoch uint64, revoke propose.Write)
}

// Dispatcher runs calls. It implements the Single and Stream calls of the Consensus service.
type Dispatcher struct {
	// LongReads schedules the reads of many keys.
	LongReads *scheduler

	backend      *backend.Backend
	guard        *writeguard.Guard
	maintenance  *maintenance.Service
	membership   *membership.Manager
	checker      authorize.Checker
	forward      func(ctx context.Context, leader uint64, call *consensusv1.Call) (*consensusv1.Answer, error)
	askOwner     func(context.Context, *leasev1.KeepAliveBatch) (*leasev1.KeepAliveAnswer, error)
	submitRevoke func(epoch uint64, revoke propose.Write)
	handlers     []handler // indexed by consensusv1.Method

	encoders sync.Pool // of *mvcc.Encoder
	round    readRound
	lag      lag
	leases   leaseSizes
	// spare and spareLong limit the stages that are sent unasked. Short calls cannot use up the latter.
	spare, spareLong spareStages
	long             Cancels       // cancels the calls of the proxy in this process
	checking         chan struct{} // holds a token for each large request that is being parsed
	waiting          chan struct{} // holds a token for each call that waits for long-running work
	// shortRead is set by each short read, and shortReads counts how often otherWork has found it set.
	shortRead  atomic.Bool
	shortReads atomic.Uint64
	// adminAuthVersion is the highest auth version in an answer on the admin port.
	adminAuthVersion await.Highest[uint64]
}

// New returns a Dispatcher.
func New(cfg Config) *Dispatcher {
	fits := func(bytes int64) error { return memory.FitsNow(cfg.Backend.Memory, bytes) }
	d := &Dispatcher{
		backend: cfg.Backend, guard: cfg.Guard, maintenance: cfg.Maintenance, membership: cfg.Membership, forward: cfg.Forward,
		askOwner: cfg.AskOwner, submitRevoke: cfg.SubmitRevoke,
		checker:  authorize.Checker{Tokens: cfg.Auth.Tokens},
		encoders: sync.Pool{New: func() any { return &mvcc.Encoder{Fits: fits} }},
		lag:      lag{backend: cfg.Backend},
		leases:   leaseSizes{backend: cfg.Backend, pending: leaseGrowth{}},
		checking: make(chan struct{}, runtime.GOMAXPROCS(0)), waiting: make(chan struct{}, waitingMax),
	}
	d.LongReads = newScheduler(cfg.Backend.Memory, runtime.GOMAXPROCS(0), d.otherWork)
	d.handlers = d.newHandlers(cfg.Maintenance, cfg.Auth)
	return d
}

// otherWork returns a number that grows when the node has applied entries or served short reads.
func (d *Dispatcher) otherWork() uint64 {
	if d.shortRead.Swap(false) {
		d.shortReads.Add(1)
	}
	return d.shortReads.Load() + d.backend.Raft.Status().Applied
}

// Reply receives the single answer to a call. It must not block.
type Reply func(*consensusv1.Call, *consensusv1.Answer)

// largeRequest is the size in bytes above which a request is parsed on its own goroutine. A 2 MB
// transaction can have a million operations.
const largeRequest = 16 << 10

// Dispatch starts the calls of one batch. Writes are queued in order, except those that are large or
// load much, and linearizable reads share one read index. Expensive calls can be cancelled through long.
func (d *Dispatcher) Dispatch(ctx context.Context, calls []*consensusv1.Call, long *Cancels, answer Reply) {
	batch := d.arrive(ctx, fromProxy, long, answer)
	batch.startAll(calls) //nolint:contextcheck // the arrival carries ctx
}

func (a *arrival) startAll(calls []*consensusv1.Call) {
	var local, round []read
	for i, call := range calls {
		own := a.of(call)
		if len(call.GetRequest()) > largeRequest {
			go a.long.isolate(call.GetId(), own, callerTimeout(call)).startLarge(call)
			continue
		}
		switch r := own.start(call); {
		case r.call == nil:
		case r.wait == waitRevision:
			local = append(slices.Grow(local, len(calls)-i), r)
		default:
			round = append(slices.Grow(round, len(calls)-i), r)
		}
	}
	if len(local) > 0 {
		go a.dispatcher.runLocal(local...)
	}
	if len(round) > 0 {
		a.dispatcher.joinRound(round...)
	}
}

// schedule continues a single read that start returned. A read that need not wait is answered before it returns.
func (d *Dispatcher) schedule(r read) {
	switch {
	case r.call == nil:
	case r.wait == waitRevision:
		d.runLocal(r)
	default:
		d.joinRound(r)
	}
}

// startLarge starts a large call without blocking its stream. Only a few are parsed at a time, because
// parsing can use a hundred times the request's size in memory.
func (a *arrival) startLarge(call *consensusv1.Call) {
	d := a.dispatcher
	end := stage.Begin(a.ctx, stage.Stage{Name: stage.Queue + "parse"})
	select {
	case d.checking <- struct{}{}:
		end()
	case <-a.ctx.Done():
		a.answer(call, d.backend.Failed(a.ctx, call, a.ctx.Err()))
		return
	}
	r := a.start(call)
	<-d.checking
	d.schedule(r)
}

// Take starts one call of the proxy in this process and answers it, possibly before returning. There is
// no stream and no batch, but concurrent calls still share log entries and read indexes. The call
// continues after its client has gone unless Cancel is called with the returned ID.
func (d *Dispatcher) Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64) {
	a := d.arrive(context.Background(), fromProxy, &d.long, answer)
	id = d.long.newID()
	call.Id = id
	d.schedule(a.of(call).start(call))
	return id
}

// Cancel abandons a call started by Take. The call is still answered, possibly with an error.
func (d *Dispatcher) Cancel(id uint64) { d.long.Cancel(id) }

// arrival is the state of calls that arrived together, or of one of them; see arrival.of.
type arrival struct {
	dispatcher *Dispatcher
	ctx        context.Context // derived from the context of their stream
	began      time.Time
	progress   *progress
	reply      Reply
	long       *Cancels // shared by the stream
	origin     origin
	role       role
}

func (d *Dispatcher) arrive(ctx context.Context, from origin, long *Cancels, answer Reply) arrival {
	return arrival{dispatcher: d, ctx: ctx, began: time.Now(), reply: answer, long: long, origin: from, role: d.role()}
}

// of returns the arrival of one call, which has its own progress.
func (a *arrival) of(call *consensusv1.Call) *arrival {
	both := &struct { // one allocation
		arrival  arrival
		progress progress
	}{arrival: *a}
	own, p := &both.arrival, &both.progress
	p.init(a.ctx, call, a.began)
	own.ctx, own.progress = p, p
	if call.GetStagesAfterUs() != 0 {
		a.long.recent.add(p)
	}
	return own
}

// start admits, parses and starts a call. It may return a read for the caller to schedule; see startRead.
func (a *arrival) start(call *consensusv1.Call) read {
	d := a.dispatcher
	if call.GetStagesOf() != 0 {
		a.answerStages(call)
		return read{}
	}
	if len(call.GetOutcomeOf()) > 0 {
		a.answerOutcome(call)
		return read{}
	}
	var work work
	err := d.admit(call, a.origin, a.role)
	if err == nil {
		work, err = d.parserOf(call)(call) // unlike parse, this needs no frame with a copy of the work
	}
	if errors.Is(err, writeguard.ErrFull) || errors.Is(err, writeguard.ErrCompacting) {
		work.full, err = err, nil // only a permitted write may raise the alarm or wait
	}
	switch {
	case errors.Is(err, errRedirect):
		a.answer(call, d.backend.Redirect(a.ctx, call, 0))
	case err != nil:
		a.answer(call, d.backend.Failed(a.ctx, call, err))
	case work.read == nil && work.keys == (keyRead{}), d.leaderDecides(call):
		a.executeIfAllowed(call, &work)
	default: // run checks the permission, against the snapshot that answers the read
		return a.startRead(call, &work)
	}
	return read{}
}

// execute starts work for a caller that has the permission.
func (a *arrival) execute(call *consensusv1.Call, w *work, id authorize.Identity) {
	d := a.dispatcher
	switch change, serve := w.change, w.serve; {
	case w.full != nil:
		a.overQuota(call, w.full)
	case w.read != nil:
		go d.runAlone(a.long.begin(call.GetId(), read{arrival: a, call: call, run: w.read, allowed: true}), waitRevision, nil)
	case w.write != nil && w.returns != nil:
		id.Sign(w.write)
		a.submitLoading(call, w)
	case w.write != nil:
		id.Sign(w.write)
		d.submit(a, call, w)
	case w.block != nil:
		go a.revokeOnceBlocked(call, w.block)
	case change != nil:
		go func() { a.answer(call, d.membership.ChangeMembers(a.ctx, call, change)) }()
	case serve != nil:
		own := a.long.isolate(call.GetId(), a, d.backend.Timeout(call))
		go func(id authorize.Identity) { own.answer(call, serve(own.ctx, id)) }(id)
	default:
		a.long.isolate(call.GetId(), a, 0).startTask(call, w.task)
	}
}

// startTask runs long-running work on its own goroutine and answers with its result.
func (a *arrival) startTask(call *consensusv1.Call, run taskFunc) {
	b := a.dispatcher.backend
	started := a.dispatcher.wait(func() {
		response, err := run(a.ctx)
		if err != nil {
			a.answer(call, b.Failed(a.ctx, call, err))
			return
		}
		a.answer(call, b.Answer(call, response, revisionOf(response)))
	})
	if !started {
		a.answer(call, b.Failed(a.ctx, call, rpctypes.ErrGRPCRequestTooManyRequests))
	}
}

// waitingMax limits the calls that wait for long-running work, so that they cannot use up the
// in-flight limit that all clients share.
const waitingMax = 1 << 10

// wait starts run on a new goroutine. It returns false if waitingMax are already running.
func (d *Dispatcher) wait(run func()) bool {
	select {
	case d.waiting <- struct{}{}:
		go func() {
			defer func() { <-d.waiting }()
			run()
		}()
		return true
	default:
		return false
	}
}
