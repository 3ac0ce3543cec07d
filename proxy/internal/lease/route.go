package lease

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// suspectAfter is how long a request may go unanswered before the route probes the other paths. With
	// headStart it must stay well below the 0.8 T that a lease of 2 T has left when clientv3 renews it.
	suspectAfter = timing.T / 5
	// headStart is how long the probes of preferred paths run before those of the next ones start.
	headStart = timing.T / 10
	// silenceMax is how long an instance with outstanding responses may stay silent if no other path
	// works. An instance responds within T/2, if only to request a retry, or within T
	// if it queries the consensus tier. Without this limit, a network that drops packets would take
	// 13 s to break the stream.
	silenceMax = timing.T * 3 / 2
	// directlyEvery is the interval between probes while nothing fails, and probePause the least.
	directlyEvery = time.Second
	probePause    = 20 * time.Millisecond
	// probeTimeout limits one round of probes, and openTimeout the wait for a connection.
	probeTimeout = timing.T * 7 / 10
	openTimeout  = timing.T
)

// route reaches one lease-service instance over the best path that works. It probes the paths every
// second, and at once when a request fails or is slow. From the probes, the instance also learns
// whether it can be dialled.
type route struct {
	*keepHolder
	instances *Instances
	to        instance
	chosen    atomic.Pointer[choice]
	// suspected requests a round of probes. Its capacity is 1.
	suspected chan struct{}
	// probed is closed and replaced at the end of each round.
	probed atomic.Pointer[chan struct{}]
	stop   context.CancelFunc
	ended  chan struct{}
	// distance comes from the probes of the direct path.
	distance distance
}

// choice is the path in use. Its context ends, and with it all calls, when another is chosen.
type choice struct {
	path
	ctx    context.Context //nolint:containedctx // the lifetime of the choice
	cancel context.CancelFunc
}

// newRoute returns a route that probes until it is closed.
//
//nolint:contextcheck,nolintlint // a route outlives the request that first needs it
func newRoute(instances *Instances, to instance) *route {
	ctx, stop := context.WithCancel(context.Background())
	w := &route{instances: instances, to: to, suspected: make(chan struct{}, 1), stop: stop, ended: make(chan struct{})}
	w.keepHolder = batch.NewHolder(w.open)
	w.probed.Store(new(make(chan struct{})))
	state, _ := instances.topology.State()
	w.choose(ctx, path{hopNone, state.ServiceAddress(to.incarnation, to.address)})
	go w.run(ctx)
	return w
}

// Close ends the probes and the stream.
func (w *route) Close() {
	w.stop()
	<-w.ended
	w.keepHolder.Close()
}

func (w *route) choose(ctx context.Context, p path) {
	ctx, cancel := context.WithCancel(ctx)
	if before := w.chosen.Swap(&choice{p, ctx, cancel}); before != nil {
		before.cancel()
	}
}

func (w *route) wait(wait timing.Wait) time.Duration { return w.instances.topology.Timing().Of(wait) }

// suspect starts a round of probes soon. It does not block.
func (w *route) suspect() { await.Notify(w.suspected) }

func (w *route) run(ctx context.Context) {
	defer close(w.ended)
	ticker := clock.Boottime{}.NewTicker(directlyEvery)
	defer ticker.Stop()
	// A passive instance has no entry in the membership that could announce a new address.
	address := w.to.address
	for {
		select {
		case <-ticker.C():
		case <-w.suspected:
		case <-ctx.Done():
			return
		}
		if found, ok := w.probe(ctx, w.paths(address)); ok {
			address = cmp.Or(found.advertised, address)
			if found.path != w.chosen.Load().path {
				w.choose(ctx, found.path)
			}
		}
		close(*w.probed.Swap(new(make(chan struct{}))))
		_ = clock.Pause(ctx, probePause) // the loop checks ctx
	}
}

// paths returns the paths in groups, the most preferred first: the direct one, then those through nodes.
// The node in use precedes the others, so that the route stays with it.
func (w *route) paths(address string) [][]path {
	table, chosen := w.instances.topology.Table(), w.chosen.Load().path
	state, _ := w.instances.topology.State()
	address = state.ServiceAddress(w.to.incarnation, address)
	var inUse, nodes []path
	for _, node := range table.Nodes {
		switch p := (path{hopNode, node.Endpoint}); {
		case address == table.Own: // it would take this for a proxy that cannot dial it
		case p == chosen:
			inUse = append(inUse, p)
		case node.Up:
			nodes = append(nodes, p)
		}
	}
	return [][]path{{{hopNone, address}}, inUse, nodes}
}

// reply is the outcome of one probe.
type reply struct {
	path       path
	advertised string
	err        error
}

// probe returns the first path on which the instance responds. Each group starts headStart after the
// one before, or as soon as all earlier probes have failed.
func (w *route) probe(ctx context.Context, groups [][]path) (_ reply, ok bool) {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithTimeout(ctx, w.wait(probeTimeout))
	defer cancel()
	replies, pending := make(chan reply), 0
	var next <-chan time.Time
	for pending > 0 || len(groups) > 0 {
		if len(groups) > 0 && (pending == 0 || next == nil) {
			for _, p := range groups[0] {
				probing.Go(func() { w.probeOne(ctx, p, replies) })
				pending, next = pending+1, time.After(w.wait(headStart))
			}
			groups = groups[1:]
			continue
		}
		select {
		case r := <-replies:
			if pending--; r.err == nil {
				return r, true
			}
		case <-next:
			next = nil
		case <-ctx.Done():
			return reply{}, false
		}
	}
	return reply{}, false
}

func (w *route) probeOne(ctx context.Context, p path, replies chan<- reply) {
	began := time.Now()
	response, err := p.remaining(ctx, w.instances.pool, w.to.remainingRequest())
	if p.hop == hopNone {
		w.instances.pool.Check(p.address, err)
		w.distance.observe(time.Since(began), err)
	}
	select {
	case replies <- reply{p, response.GetAddress(), err}:
	case <-ctx.Done():
	}
}

// open opens a keepalive stream. If the chosen path fails, it waits briefly for the probes to find another.
func (w *route) open() (*keepStream, error) {
	chosen := w.chosen.Load()
	stream, err := w.openOn(chosen)
	if err == nil {
		return stream, nil
	}
	probed := *w.probed.Load()
	w.suspect()
	select {
	case <-probed:
	case <-chosen.ctx.Done():
	case <-time.After(w.wait(suspectAfter)):
	}
	if other := w.chosen.Load(); other != chosen {
		return w.openOn(other)
	}
	return nil, err
}

func (w *route) openOn(chosen *choice) (*keepStream, error) {
	ctx, cancel := context.WithCancel(chosen.ctx)
	silence := watchSilence(w.wait, openTimeout, w.suspect, cancel)
	silence.owe(1)
	stream, err := chosen.keepAlives(ctx, w.instances.pool)
	silence.owe(-1)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		cancel()
		return nil, fmt.Errorf("lease: open stream to %s at %s: %w", w.to.name, chosen.address, err)
	}
	binding := &keepBinding{stream: stream, incarnation: w.to.incarnation, failed: w.suspect, silence: watchSilence(w.wait, silenceMax, w.suspect, cancel)}
	if chosen.hop != hopNone {
		binding.target = w.to.name
	}
	return batch.Open[*leasev1.KeepAlive, *leasev1.KeepAliveAnswer](binding, cancel, w.instances.limits,
		func(k *leasev1.KeepAlive, id uint64) { k.Id = id }), nil
}

// remaining requests a lease's remaining TTL over the path that keepalives use.
func (w *route) remaining(caller context.Context, lease int64) (*leasev1.RemainingResponse, error) {
	chosen := w.chosen.Load()
	ctx, cancel := context.WithTimeout(caller, w.wait(silenceMax))
	defer cancel()
	defer context.AfterFunc(chosen.ctx, cancel)() //nolint:contextcheck // either context ends the call
	defer time.AfterFunc(w.wait(suspectAfter), w.suspect).Stop()
	answer, err := chosen.remaining(ctx, w.instances.pool, w.to.remainingRequest(lease))
	if err != nil && caller.Err() == nil {
		w.suspect()
	}
	return answer, err
}
