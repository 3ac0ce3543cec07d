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

// createEarly answers a create request without waiting for a barrier, and reports whether that was possible.
// request may be nil. The caller holds cs.mu.
func (cs *clientStream) createEarly(request *pb.WatchCreateRequest) bool {
	if request.GetStartRevision() <= 0 || cs.server.config.Known == nil || !cs.guard.Current(cs.core.Rights()) {
		return false
	}
	if cs.core.Rights() != nil && clients.IgnoresCancellations(cs.grpc.Context()) {
		return false // if it has just lost the permission, only the end of the whole stream could show that later
	}
	header, ok := cs.server.config.Known()
	header.Revision = max(header.Revision, cs.raiseRevision(0), cs.server.config.Hubs.known.Load())
	return ok && cs.core.CreateEarly(request, header)
}

// requestBarrier starts a read barrier if the Core waits for one. Watches that are already answered share one
// barrier at a time, and a client that waits for a response gets a second one. The caller holds cs.mu.
func (cs *clientStream) requestBarrier() {
	n := cs.core.AwaitingBarrier()
	if n == 0 {
		return
	}
	end := cs.core.Dequeued() + int64(n)
	if cs.barriers > 1 || cs.barriers == 1 && (end == cs.barrierEnd || cs.core.AnsweredAll()) {
		return
	}
	ctx := cs.grpc.Context()
	if ctx.Err() != nil {
		return
	}
	cs.barriers++
	cs.barrierEnd = end
	seen := cs.raiseRevision(0)
	cs.server.config.Barriers.Then(ctx, func(barrier watch.Barrier, err error) {
		// Without a quorum the barrier is one member's revision, which may be behind what this connection has seen.
		barrier.Header.Revision = max(barrier.Header.Revision, seen)
		cs.mu.Lock()
		current := cs.guard.Current(cs.core.Rights()) // the barrier has brought the proxy's auth version up to date
		cs.mu.Unlock()
		if err == nil && current && n <= createdInlineMax {
			cs.create(end, barrier) //nolint:contextcheck // streams to hubs are shared
		} else {
			go cs.createSlowly(ctx, end, barrier, err)
		}
	})
}

// createdInlineMax is the most requests of one stream that are handled on the goroutine that all streams share.
const createdInlineMax = 64

// create handles the waiting requests up to the position end, unless a later barrier has done that.
func (cs *clientStream) create(end int64, barrier watch.Barrier) {
	cs.server.config.Hubs.know(barrier.Header.Revision)
	cs.with(false, func(c *watch.Core) {
		cs.barriers--
		if n := end - c.Dequeued(); n > 0 {
			c.BarrierDone(int(n), barrier)
		}
	})
}

// createSlowly is create for a barrier that may have failed, or a client whose rights must be fetched first.
// If no barrier succeeds within the request timeout, for example because no member responds, it ends the
// stream; see the package comment.
func (cs *clientStream) createSlowly(ctx context.Context, end int64, barrier watch.Barrier, err error) {
	if err == nil {
		err = cs.updateRights(ctx)
	}
	switch {
	case err == nil:
		cs.create(end, barrier) //nolint:contextcheck // streams to hubs are shared
	case status.Code(err) == codes.Unavailable:
		cs.finish(err)
	default:
		cs.server.config.Log.Debug("cannot get the start revision for a watch; retrying", "error", err)
		_ = pauseBeforeRetry(ctx) // requestBarrier checks ctx
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.barriers--
		cs.requestBarrier() //nolint:contextcheck // ctx is the stream's context
	}
}

func pauseBeforeRetry(ctx context.Context) error {
	return clock.Pause(ctx, barrierRetry+rand.N(barrierRetry))
}
