package fanout

import (
	"context"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// known returns the result of Config.Known, raised to the revision that the client's connection has seen.
func (cs *clientStream) known() (barrier watch.Barrier, usable bool) {
	barrier, usable = cs.server.config.Known()
	barrier.Header.Revision = max(barrier.Header.Revision, cs.raiseRevision(0))
	return barrier, usable
}

// createAtOnce answers the create request that the Core has just got, unless it needs a barrier from another
// process. The caller holds cs.mu.
func (cs *clientStream) createAtOnce(request *pb.WatchCreateRequest) {
	if cs.creating {
		return
	}
	barrier, usable := cs.known() // it may raise the proxy's auth version
	if !cs.guard.Current(cs.core.Rights()) || cs.needsQuorum() {
		return
	}
	// The events of a watch with a start revision do not depend on the barrier, and clients resume such watches
	// one after another.
	if usable && (barrier.Source == watch.FromMember || request.GetStartRevision() > 0) {
		barrier.Header.Revision = max(barrier.Header.Revision, cs.server.config.Hubs.known.Load())
		cs.core.BarrierDone(1, barrier)
	}
}

// needsQuorum reports whether the next create request must wait for a quorum. The caller holds cs.mu.
func (cs *clientStream) needsQuorum() bool {
	rights := cs.core.Rights()
	if restricted := rights != nil || !cs.guard.Current(rights); !restricted {
		return false
	}
	// If such a client has just lost the permission, only the end of the whole stream could show that later.
	return cs.core.NeedsQuorum() || clients.IgnoresCancellations(cs.grpc.Context())
}

// requestBarriers starts the barriers that the Core waits for: at most one for requests and one for checks. The
// caller holds cs.mu.
func (cs *clientStream) requestBarriers() {
	config := &cs.server.config
	if n := cs.core.AwaitingBarrier(); n > 0 && !cs.creating {
		from := config.Nearest
		if cs.needsQuorum() {
			from = config.Quorum
		}
		cs.await(from, awaited{n, &cs.creating, (*watch.Core).BarrierDone})
	}
	if n := cs.core.AwaitingCheck(); n > 0 && !cs.checking {
		cs.await(config.Quorum, awaited{n, &cs.checking, (*watch.Core).Checked})
	}
}

// awaited is a barrier that n requests or watches of a stream wait for.
type awaited struct {
	n       int
	running *bool // a field of the stream, which is set until the barrier has been handled
	use     func(c *watch.Core, n int, barrier watch.Barrier)
}

// createdInlineMax is the most requests of one stream that are handled on the goroutine that all streams share.
const createdInlineMax = 64

// await starts a barrier. The caller holds cs.mu.
func (cs *clientStream) await(from *Barriers, a awaited) {
	ctx := cs.grpc.Context()
	if ctx.Err() != nil {
		return
	}
	*a.running = true
	seen := cs.raiseRevision(0)
	from.Then(ctx, func(barrier watch.Barrier, err error) {
		barrier.Header.Revision = max(barrier.Header.Revision, seen) // one member's state may be behind
		cs.mu.Lock()
		current := cs.guard.Current(cs.core.Rights()) // the barrier has brought the proxy's auth version up to date
		cs.mu.Unlock()
		if err == nil && current && a.n <= createdInlineMax {
			cs.pass(a, barrier) //nolint:contextcheck // streams to hubs are shared
		} else {
			go cs.passSlowly(ctx, a, barrier, err)
		}
	})
}

// pass gives a barrier to the Core.
func (cs *clientStream) pass(a awaited, barrier watch.Barrier) {
	cs.server.config.Hubs.know(barrier.Header.Revision)
	cs.with(false, func(c *watch.Core) {
		*a.running = false
		a.use(c, a.n, barrier)
	})
}

// passSlowly is pass for a barrier that may have failed, or a client whose rights must be fetched first.
// If no barrier succeeds within the request timeout, for example because no member responds, it ends the
// stream; see the package comment.
func (cs *clientStream) passSlowly(ctx context.Context, a awaited, barrier watch.Barrier, err error) {
	if err == nil {
		err = cs.updateRights(ctx)
	}
	switch {
	case err == nil:
		cs.pass(a, barrier) //nolint:contextcheck // streams to hubs are shared
	case status.Code(err) == codes.Unavailable:
		cs.finish(err)
	default:
		cs.server.config.Log.Debug("cannot get the start revision for a watch; retrying", "error", err)
		_ = pauseBeforeRetry(ctx) // await checks ctx
		cs.mu.Lock()
		defer cs.mu.Unlock()
		*a.running = false
		cs.requestBarriers() //nolint:contextcheck // ctx is the stream's context
	}
}

func pauseBeforeRetry(ctx context.Context) error {
	return clock.Pause(ctx, barrierRetry+rand.N(barrierRetry))
}
