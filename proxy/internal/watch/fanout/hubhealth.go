package fanout

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

const (
	// StaleAfter is how long a hub may be silent, or lack a known revision, before watches leave it. A hub
	// sends a message every second.
	StaleAfter = timing.T * 5 / 2
	// remembered is how long revision samples are kept, and so the longest lag that can be
	// measured.
	remembered = 60 * timing.T
	// balanceAfter is how long the set of hubs must be stable before watches are rebalanced.
	// balanceMax is the number of watches moved at a time.
	balanceAfter = time.Second
	balanceMax   = 1024
)

func (h *Hubs) timing() timing.Model { return h.config.Topology.Timing() }

// sampled is the highest known revision at one point in time.
type sampled struct {
	at       time.Time
	revision int64
}

// know records that a revision exists.
func (h *Hubs) know(revision int64) {
	h.config.Written.Pass(revision)
	h.known.Raise(revision)
}

// Expect records the revision of a read barrier, which every hub must now reach. A hub that is busy sending
// reports by itself if it does not. The lag of a hub that lacks the revision counts from since.
func (h *Hubs) Expect(revision int64, since time.Time) {
	h.want(revision)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sample(time.Now())
	for i := len(h.samples) - 1; i >= 0 && h.samples[i].at.After(since); i-- {
		h.samples[i].at = since
	}
}

// sample records the highest known revision. The caller holds h.mu.
func (h *Hubs) sample(now time.Time) {
	if n, known := len(h.samples), h.known.Load(); n == 0 || h.samples[n-1].revision < known {
		h.samples = append(h.samples, sampled{now, known})
	}
	for len(h.samples) > 1 && now.Sub(h.samples[1].at) >= h.timing().Of(remembered) {
		h.samples = h.samples[1:]
	}
}

// lagAt returns how long a revision above position has been known, up to remembered. The caller holds h.mu.
func (h *Hubs) lagAt(now time.Time, position int64) time.Duration {
	if i := slices.IndexFunc(h.samples, func(s sampled) bool { return s.revision > position }); i >= 0 {
		return min(now.Sub(h.samples[i].at), h.timing().Of(remembered))
	}
	return 0
}

// CurrentAt returns the last time at which a hub that watches can use had every known revision.
func (h *Hubs) CurrentAt() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.present) > 0 {
		return time.Now()
	}
	return h.staleSince
}

// Missed returns how long a revision has been known that no hub has reached. It is 0 while a hub is healthy.
func (h *Hubs) Missed() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.present) > 0 {
		return 0
	}
	return h.lagAt(time.Now(), h.reached.Load())
}

// noteLoss sets h.staleSince when the last healthy hubs have failed. The caller holds h.mu.
func (h *Hubs) noteLoss(now time.Time) {
	h.staleSince = time.Time{}
	for _, hub := range h.present {
		since := now
		if l := h.links[hub]; l != nil {
			since = now.Add(-l.staleness(now))
		}
		if since.After(h.staleSince) {
			h.staleSince = since
		}
	}
}

// reportLag updates the metrics with how far the slowest hub with watches is behind the highest known revision, and
// for how long it has been behind. The caller holds h.mu.
func (h *Hubs) reportLag(now time.Time) {
	known := h.known.Load()
	position := known
	for _, l := range h.links {
		if l.watched() {
			position = min(position, l.raiseRevision.Load())
		}
	}
	h.metrics.lastLag.Store(known - position)
	h.metrics.lagRevisions.Set(float64(known - position))
	h.metrics.lagSeconds.Set(h.lagAt(now, position).Seconds())
}

// healthyHubs returns the healthy hubs: those that have responded and are neither leaving nor stale. If the
// proxy has a local node whose hub is healthy, only that hub is returned, because it needs no network. The
// caller holds h.mu.
func (h *Hubs) healthyHubs(table *routing.Table, now time.Time) []routing.Hub {
	return h.some(table, func(l *link) bool {
		return l != nil && l.heard.Load() > 0 && !l.leaving.Load() && !l.stale(now)
	})
}

// candidates returns the hubs that may take registrations. It prefers healthy hubs, then those that
// have not responded yet (as at startup), and as a last resort stale ones. The caller holds h.mu.
func (h *Hubs) candidates(table *routing.Table, now time.Time) []routing.Hub {
	hubs := h.healthyHubs(table, now)
	if len(hubs) == 0 {
		hubs = h.some(table, func(l *link) bool { return l == nil || !l.leaving.Load() && !l.stale(now) })
	}
	if len(hubs) == 0 {
		hubs = h.some(table, func(l *link) bool { return l != nil && !l.leaving.Load() })
	}
	return hubs
}

// some returns the hubs that have not just failed (h.avoid) and whose stream, which may be nil, satisfies the
// predicate is. Those in other zones, and then those of degraded members, count only if there is no other.
// Of the rest, if the local hub qualifies, it returns only that one.
func (h *Hubs) some(table *routing.Table, is func(*link) bool) []routing.Hub {
	var hubs, remote, degraded []routing.Hub
	for _, hub := range table.Hubs {
		switch _, avoided := h.avoid[hub]; {
		case avoided || !is(h.links[hub]):
		case table.Degraded(hub.Address):
			degraded = append(degraded, hub)
		case sufficient(table, hub):
			return []routing.Hub{hub}
		case table.Remote(hub.Address):
			remote = append(remote, hub)
		default:
			hubs = append(hubs, hub)
		}
	}
	if len(hubs) == 0 {
		hubs = remote
	}
	if len(hubs) == 0 {
		return degraded
	}
	return hubs
}

// sufficient reports whether the proxy needs no other hub while this one is healthy.
func sufficient(table *routing.Table, hub routing.Hub) bool {
	return table.Own != "" && hub.Address == table.Own && !table.Degraded(hub.Address)
}

// probe opens a stream to each hub that has none, so that its health is known before it is needed.
// A proxy with a healthy local hub needs no others. The caller holds h.mu.
func (h *Hubs) probe(table *routing.Table, healthyHubs []routing.Hub) {
	if h.ctx == nil || h.ctx.Err() != nil || len(healthyHubs) > 0 && sufficient(table, healthyHubs[0]) {
		return
	}
	for _, hub := range h.some(table, func(l *link) bool { return l == nil }) {
		h.link(hub)
	}
}

// balance returns the next batch of registrations that map to a different healthy hub than their
// current one, so that a new hub takes its share. It waits until the set of healthy hubs has been
// stable for balanceAfter. The caller holds h.mu.
func (h *Hubs) balance(healthyHubs []routing.Hub, now time.Time) []placement {
	if !slices.Equal(healthyHubs, h.present) {
		h.present, h.steady, h.balanced = healthyHubs, now, false
	}
	if now.Sub(h.steady) >= balanceAfter && !h.balanced {
		h.balanced, h.misplaced = true, nil
		names := namesOf(healthyHubs)
		for hub, l := range h.links {
			if len(healthyHubs) == 0 || !slices.Contains(healthyHubs, hub) && !h.config.Topology.Table().Remote(hub.Address) {
				continue
			}
			for _, reg := range l.registrations() {
				if healthyHubs[chooseNamed(reg.watch.Key, names)] != hub {
					h.misplaced = append(h.misplaced, reg)
				}
			}
		}
	}
	n := min(balanceMax, len(h.misplaced))
	moves := slices.Clone(h.misplaced[:n])
	clear(h.misplaced[:n]) // the backing array would otherwise keep closed client streams alive
	if h.misplaced = h.misplaced[n:]; len(h.misplaced) == 0 {
		h.misplaced = nil
	}
	return moves
}
