package fanout

import (
	"context"
	"hash/fnv"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/rendezvous"
)

// How long a hub that failed is passed over, and how often registrations without a hub are tried again. Both are
// jittered, so that many proxies do not come back at once.
const (
	avoidShortest = 100 * time.Millisecond
	avoidLongest  = 400 * time.Millisecond
	placeShortest = 20 * time.Millisecond
	placeLongest  = 60 * time.Millisecond
	// lookEvery is how often hubs are looked at though nothing calls for it.
	lookEvery = 250 * time.Millisecond
	// pieceMax is how many registrations are placed or dropped before others get Hubs.mu, which client streams need.
	pieceMax = 1000
)

// HubsConfig is what Hubs needs.
type HubsConfig struct {
	Name     string
	Pool     *cluster.Pool
	Topology *topology.Follower
	Seen     Seen // may be nil
	Log      *slog.Logger
}

// Seen is told how the hubs do, for metrics.
type Seen interface {
	// Lag is how far the hub furthest behind is from what is known to exist, of those that have watches here, and for how
	// long it has been so.
	Lag(revisions int64, since time.Duration)
	// Moved is told that watches are registered anew, and why.
	Moved(cause Cause, watches int)
}

// Cause is why watches are registered anew.
type Cause string

// The causes.
const (
	// HubLost: the stream to the hub ended.
	HubLost Cause = "hub_lost"
	// HubUnfit: the hub was behind, or silent.
	HubUnfit Cause = "hub_unfit"
	// Balance: the hub of the watch is another now that hubs came.
	Balance Cause = "balance"
	// Hole: what the hub told does not follow what it told before.
	Hole Cause = "hole"
	// Ended: the hub gave the registration up, as when its queue for this proxy is full.
	Ended Cause = "ended"
)

func (h *Hubs) moved(cause Cause, watches int) {
	if h.config.Seen != nil && watches > 0 {
		h.config.Seen.Moved(cause, watches)
	}
}

// Hubs holds the registrations of all client streams and one stream to each hub in use.
type Hubs struct {
	config HubsConfig
	lastID atomic.Uint64

	mu      sync.Mutex
	ctx     context.Context // of Run, for the links that it outlives
	links   map[routing.Hub]*link
	avoid   map[routing.Hub]time.Time
	waiting map[uint64]request // for a hub; nil if none does
	wake    chan struct{}
	running sync.WaitGroup

	// known is the highest revision heard of, from any hub or fence; the rest of this is what fit.go knows.
	known atomic.Int64
	// due is a revision that was known behindAfter ago: a hub that has nothing to tell and is not there is behind.
	due     atomic.Int64
	samples []sampled
	// present are the hubs that are fit, steady since when it is those, and balanced whether registrations were spread over them since; misplaced
	// are those that should be at another.
	present   []routing.Hub
	steady    time.Time
	balanced  bool
	misplaced []held
}

// registration is what a hub answers for: a watch, and the client stream that it is on.
type registration struct {
	watch *watch.Watch
	owner *clientStream
}

// held is a registration at a hub with its id.
type held struct {
	id uint64
	registration
}

// broken lets the watch register anew, unless it has done so already.
func (r held) broken() { r.owner.with(false, func(c *watch.Core) { c.Broken(r.watch, r.id) }) }

// request is a registration to be made.
type request struct {
	watch.Registration
	owner *clientStream
}

// NewHubs makes a Hubs; Run must be running for registrations to find hubs.
func NewHubs(config HubsConfig) *Hubs {
	return &Hubs{
		config: config, links: map[routing.Hub]*link{}, avoid: map[routing.Hub]time.Time{}, wake: make(chan struct{}, 1),
	}
}

// newID gives registration ids; they are never used again in this process.
func (h *Hubs) newID() uint64 { return h.lastID.Add(1) }

// Run finds hubs for the registrations that have none, and moves those whose hub leaves, until the context ends. Then it
// ends every stream to a hub.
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
		next := lookEvery
		if h.sweep(table) { //nolint:contextcheck // h.ctx is this context
			next = placeShortest + rand.N(placeLongest-placeShortest)
		}
		again := time.After(next)
		select {
		case <-changed:
		case <-h.wake:
			// What came back to the waiting list waits one interval, or a hub that refuses it at once would spin.
			again = time.After(placeShortest)
			select {
			case <-again:
			case <-ctx.Done():
			}
		case <-again:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// sweep places what waits, keeps a stream to each hub, and moves what should leave. It tells whether to look again soon.
func (h *Hubs) sweep(table *routing.Table) bool {
	moves, soon := h.look(table)
	for _, reg := range moves {
		reg.broken()
	}
	return h.placeWaiting(table) || soon
}

// placeWaiting gives hubs what waits for one, and tells whether some of it still does.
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
			h.mu.Lock() // the map may have changed, which range allows
			hubs = h.candidates(table, time.Now())
		}
	}
	if len(h.waiting) == 0 {
		h.waiting = nil // a map keeps the size that it once had
	}
	return h.waiting != nil
}

// look finds what should move, which must be done without the lock.
func (h *Hubs) look(table *routing.Table) (moves []held, soon bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	h.sample(now)
	h.tellLag(now)
	maps.DeleteFunc(h.avoid, func(_ routing.Hub, until time.Time) bool { return now.After(until) })
	fit := h.fit(table, now)
	h.probe(table, fit)
	misplaced := h.balance(fit, now)
	for hub, l := range h.links {
		switch stays := slices.Contains(table.Hubs, hub); {
		case len(fit) == 0 || len(fit) == 1 && fit[0] == hub:
			// Without another hub the old one is better than none.
			soon = soon || l.leaving.Load()
		case !stays, l.leaving.Load(), fit[0].Address == table.Own && hub != fit[0]:
			l.cancel()
		case l.behind.Load(), l.mute(now), l.unfit.Load() && !slices.Contains(fit, hub) && now.Sub(h.steady) >= unfitAfter:
			moves = append(moves, l.held()...)
		}
	}
	h.moved(HubUnfit, len(moves))
	h.moved(Balance, len(misplaced))
	moves = append(moves, misplaced...)
	return moves, soon || len(h.misplaced) > 0
}

// place gives a registration to one of the hubs, and tells whether that took it. The caller holds h.mu.
func (h *Hubs) place(r request, hubs []routing.Hub) bool {
	return len(hubs) > 0 && h.ctx != nil && h.ctx.Err() == nil && h.link(hubs[choose(r.Key, hubs)]).add(r)
}

// wait puts a registration on the waiting list. The caller holds h.mu.
func (h *Hubs) wait(r request) {
	if h.waiting == nil {
		h.waiting = map[uint64]request{}
	}
	h.waiting[r.ID] = r
	h.signal()
}

// choose spreads watches over hubs by key, so that watches of one key share deliveries.
func choose(key string, hubs []routing.Hub) int {
	return chooseNamed(key, namesOf(hubs))
}

func namesOf(hubs []routing.Hub) []string {
	names := make([]string, len(hubs))
	for i, hub := range hubs {
		names[i] = hub.Name
	}
	return names
}

func chooseNamed(key string, names []string) int {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(key)) // a hash never fails
	return rendezvous.Owner(int64(hash.Sum64()), names)
}

// link gives the stream to a hub and starts it if need be. The caller holds h.mu.
func (h *Hubs) link(hub routing.Hub) *link {
	l := h.links[hub]
	if l == nil {
		ctx, cancel := context.WithCancel(h.ctx)
		l = newLink(h, hub, cancel)
		h.links[hub] = l
		h.running.Go(func() {
			err := l.run(ctx)
			cancel()
			h.lost(l, err) //nolint:contextcheck // a watch that was here may open a stream to another hub
		})
	}
	return l
}

// lost moves everything off a hub whose stream ended.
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
		level = slog.LevelDebug // one that is tried again and again, mostly
	}
	h.config.Log.Log(ctx, level, "watch-hub left", "hub", l.hub.Name, "address", l.hub.Address, "registrations", len(regs), "error", err)
	h.moved(HubLost, len(regs))
	for _, reg := range regs {
		reg.broken()
	}
	h.signal()
}

// apply carries out a Core's effects. The caller holds the stream's lock, so that effects keep their order; later says that
// new registrations wait for the next sweep.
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

// drop ends registrations of a stream that has ended: none of them is made again.
func (h *Hubs) drop(ids []uint64) {
	for piece := range slices.Chunk(ids, pieceMax) {
		h.mu.Lock()
		h.remove(piece)
		h.mu.Unlock()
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

func (h *Hubs) signal() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}
