package fanout

import (
	"context"
	"hash/fnv"
	"log/slog"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Ranges for how long a failed hub is avoided, and for the retry interval of registrations without
// a hub. Both are jittered, so that proxies do not all retry at once.
const (
	avoidShortest = 100 * time.Millisecond
	avoidLongest  = 400 * time.Millisecond
	placeShortest = 20 * time.Millisecond
	placeLongest  = 60 * time.Millisecond
	// checkInterval is the interval between periodic checks of the hubs. As a multiple of Raft's default tick, it
	// adds no wake-up to an idle member.
	checkInterval = 200 * time.Millisecond
	// pieceMax is the number of registrations placed or dropped before Hubs.mu is released for
	// client streams.
	pieceMax = 1000
)

// HubsConfig configures a Hubs.
type HubsConfig struct {
	Name     string
	Pool     *cluster.Pool
	Topology *topology.Follower
	Metrics  prometheus.Registerer // may be nil
	Memory   *memory.Budget        // may be nil
	Log      *slog.Logger
	// Written records when the proxy learns that a revision exists. It is nil while tracing is off.
	Written *stage.Timeline
}

// Cause is the reason why watches are registered again.
type Cause string

// The causes.
const (
	// HubLost means that the stream to the hub ended.
	HubLost Cause = "hub_lost"
	// HubUnhealthy means that the hub was lagging, unhealthy or unresponsive, or its member degraded.
	HubUnhealthy Cause = "hub_unfit"
	// Balance means that the watch maps to a different hub since hubs were added.
	Balance Cause = "balance"
	// Hole means that there was a gap in the revisions that the hub sent.
	Hole Cause = "hole"
	// Ended means that the hub dropped the registration, for example because its queue for this
	// proxy was full.
	Ended Cause = "ended"
)

func (h *Hubs) moved(cause Cause, watches int) {
	if watches > 0 {
		h.metrics.moved.WithLabelValues(string(cause)).Add(float64(watches))
	}
}

// Hubs holds the registrations of all client streams and one stream to each hub in use.
type Hubs struct {
	config  HubsConfig
	metrics *metrics
	lastID  atomic.Uint64
	// advanced is closed and replaced when a hub moves toward a revision that a progress request waits for.
	advanced atomic.Pointer[chan struct{}]

	mu      sync.Mutex
	ctx     context.Context // Run's context, the parent of the links' contexts
	links   map[routing.Hub]*link
	avoid   map[routing.Hub]time.Time
	waiting map[uint64]request // registrations without a hub; nil if there are none
	wake    chan struct{}
	running sync.WaitGroup

	// known is the highest revision learned from any hub or barrier, and reached the highest from a hub. They and
	// the fields below are maintained by hubhealth.go.
	known, reached await.Highest[int64]
	samples        []sampled
	// present is the set of healthy hubs, steady is when that set last changed, and balanced is
	// whether registrations have been rebalanced since. misplaced holds those that still have to
	// move.
	present   []routing.Hub
	steady    time.Time
	balanced  bool
	misplaced []placement
	// staleSince is the result of CurrentAt while no hub is healthy.
	staleSince time.Time
}

// registration is a watch served by a hub, and the client stream that it belongs to.
type registration struct {
	watch *watch.Watch
	owner *clientStream
}

// placement is a registration at a hub, with its ID.
type placement struct {
	id uint64
	registration
	link *link
}

// broken makes the watch register with a hub again, unless it has already replaced this registration.
func (r placement) broken() {
	r.owner.with(false, func(c *watch.Core) {
		if r.watch.Registered(r.id) {
			r.owner.delays.left(r.watch, r.link.hub)
		}
		c.Broken(r.watch, r.id)
	})
}

// request is a registration to be made.
type request struct {
	watch.Registration
	owner *clientStream
}

// NewHubs returns a Hubs. Registrations are placed only while Run is running.
func NewHubs(config HubsConfig) *Hubs {
	h := &Hubs{
		config: config, links: map[routing.Hub]*link{}, avoid: map[routing.Hub]time.Time{}, wake: make(chan struct{}, 1),
		staleSince: time.Now(), metrics: newMetrics(config.Metrics),
	}
	h.advanced.Store(new(make(chan struct{})))
	return h
}

// newID returns a registration ID that is unique within this process.
func (h *Hubs) newID() uint64 { return h.lastID.Add(1) }

// Run places registrations that have no hub and moves those whose hub leaves. When ctx is done, it
// closes all hub streams and returns.
func (h *Hubs) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	h.mu.Lock()
	h.ctx = ctx
	h.mu.Unlock()
	defer h.running.Wait()
	defer func() {
		// Under the lock, so that no link starts after this.
		h.mu.Lock()
		cancel()
		h.mu.Unlock()
	}()
	for {
		table, changed := h.config.Topology.Changed()
		next := clock.Next(checkInterval)
		if h.reconcile(table) { //nolint:contextcheck // h.ctx is this context
			next = placeShortest + rand.N(placeLongest-placeShortest)
		}
		select {
		case <-changed:
		case <-h.wake:
			// Delay the retry by one interval, or a hub that refuses immediately would cause a busy
			// loop.
			_ = clock.Pause(ctx, placeShortest) // ctx is checked below
		case <-time.After(next):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// reconcile places waiting registrations, keeps a stream open to each hub, and moves registrations as
// needed. It reports whether it should run again soon.
func (h *Hubs) reconcile(table *routing.Table) bool {
	moves, soon := h.check(table)
	for _, reg := range moves {
		reg.broken()
	}
	return h.placeWaiting(table) || soon
}

// placeWaiting assigns waiting registrations to hubs and reports whether any are still waiting.
func (h *Hubs) placeWaiting(table *routing.Table) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	hubs, tried := h.candidates(table, time.Now()), 0
	for id, r := range h.waiting {
		if len(hubs) == 0 {
			return true
		}
		if h.place(r, hubs) {
			delete(h.waiting, id)
		}
		if tried++; tried%pieceMax == 0 {
			h.mu.Unlock()
			runtime.Gosched() // let a goroutine that waits for the lock take it
			h.mu.Lock()       // the map may have changed, which range allows
			hubs = h.candidates(table, time.Now())
		}
	}
	if len(h.waiting) == 0 {
		h.waiting = nil // a map never shrinks
	}
	return h.waiting != nil
}

// check returns the registrations that should move. The caller must move them without holding h.mu.
func (h *Hubs) check(table *routing.Table) (moves []placement, soon bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	h.sample(now)
	h.reportLag(now)
	maps.DeleteFunc(h.avoid, func(_ routing.Hub, until time.Time) bool { return now.After(until) })
	healthyHubs := h.healthyHubs(table, now)
	if len(healthyHubs) == 0 && len(h.present) > 0 {
		h.noteLoss(now)
	}
	h.probe(table, healthyHubs)
	misplaced := h.balance(healthyHubs, now)
	for hub, l := range h.links {
		switch stays := slices.Contains(table.Hubs, hub); {
		case len(healthyHubs) == 0 || len(healthyHubs) == 1 && healthyHubs[0] == hub:
			// With no other hub available, keep using this one.
			soon = soon || l.leaving.Load()
		case !stays, l.leaving.Load(), sufficient(table, healthyHubs[0]) && hub != healthyHubs[0]:
			l.cancel()
		case (l.stale(now) || table.Degraded(hub.Address)) && !slices.Contains(healthyHubs, hub):
			moves = append(moves, l.registrations()...)
		}
	}
	h.moved(HubUnhealthy, len(moves))
	h.moved(Balance, len(misplaced))
	moves = append(moves, misplaced...)
	return moves, soon || len(h.misplaced) > 0
}

// place assigns a registration to one of the hubs and reports whether it was accepted. The caller
// holds h.mu.
func (h *Hubs) place(r request, hubs []routing.Hub) bool {
	return len(hubs) > 0 && h.ctx != nil && h.ctx.Err() == nil && h.link(hubs[choose(r.Key, hubs)]).add(r)
}

// wait puts a registration on the waiting list. The caller holds h.mu.
func (h *Hubs) wait(r request) {
	if h.waiting == nil {
		h.waiting = map[uint64]request{}
	}
	h.waiting[r.ID] = r
	await.Notify(h.wake)
}

// choose spreads watches over hubs by key, so that watches of one key share deliveries.
func choose(key string, hubs []routing.Hub) int {
	return chooseNamed(key, namesOf(hubs))
}

// namesOf returns a different name for each of the hubs, which must be sorted by name.
func namesOf(hubs []routing.Hub) []string {
	names := make([]string, len(hubs))
	for i, hub := range hubs {
		if names[i] = hub.Name; i > 0 && hubs[i-1].Name == hub.Name {
			names[i] += " " + hub.Address
		}
	}
	return names
}

func chooseNamed(key string, names []string) int {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(key)) // a hash never fails
	return rendezvous.Owner(int64(hash.Sum64()), names)
}

// link returns the stream to a hub, starting it if necessary. The caller holds h.mu.
func (h *Hubs) link(hub routing.Hub) *link {
	l := h.links[hub]
	if l == nil {
		ctx, cancel := context.WithCancel(h.ctx)
		l = newLink(h, hub, cancel)
		h.links[hub] = l
		h.running.Go(func() {
			err := l.run(ctx)
			cancel()
			h.lost(l, err) //nolint:contextcheck // a moved watch may open a stream to another hub
		})
	}
	return l
}

// lost moves all registrations off a hub whose stream has ended.
func (h *Hubs) lost(l *link, err error) {
	h.mu.Lock()
	if h.links[l.hub] == l {
		delete(h.links, l.hub)
	}
	h.avoid[l.hub] = time.Now().Add(avoidShortest + rand.N(avoidLongest-avoidShortest))
	ctx := h.ctx
	h.mu.Unlock()
	regs := l.close()
	if ctx.Err() != nil {
		return
	}
	level := slog.LevelInfo
	if len(regs) == 0 {
		level = slog.LevelDebug // usually a repeated connection attempt
	}
	h.config.Log.Log(ctx, level, "watch-hub stream closed", "hub", l.hub.Name, "address", l.hub.Address, "registrations", len(regs), "error", err)
	h.moved(HubLost, len(regs))
	for _, reg := range regs {
		reg.broken()
	}
	await.Notify(h.wake)
}

// apply cancels and places the registrations that a client stream's watch.Core asks for. The caller holds the
// stream's lock, so that effects stay in order. If later is set, new registrations wait for the next call of
// reconcile.
func (h *Hubs) apply(o *clientStream, effects watch.Effects, later bool) {
	if len(effects.Drop) == 0 && len(effects.Register) == 0 {
		return
	}
	h.moved(Hole, effects.Holes)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.remove(effects.Drop)
	var hubs []routing.Hub
	if !later && len(effects.Register) > 0 {
		hubs = h.candidates(h.config.Topology.Table(), time.Now())
	}
	for _, reg := range effects.Register {
		if r := (request{reg, o}); !h.place(r, hubs) {
			h.wait(r)
		}
	}
}

// drop permanently removes the registrations of a stream that has ended.
func (h *Hubs) drop(ids []uint64) {
	for piece := range slices.Chunk(ids, pieceMax) {
		h.mu.Lock()
		h.remove(piece)
		h.mu.Unlock()
		runtime.Gosched() // otherwise this goroutine takes the lock again before a waiter runs
	}
}

// remove takes registrations off their hubs, or off the waiting list. The caller holds h.mu.
func (h *Hubs) remove(ids []uint64) {
	for _, id := range ids {
		delete(h.waiting, id)
		for _, l := range h.links {
			l.remove(id)
		}
	}
}
