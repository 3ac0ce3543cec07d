package transport

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
)

// ActiveSince returns the start of the current uninterrupted connection to member id, or the zero
// time if the member is disconnected or unknown.
func (t *Transport) ActiveSince(id uint64) time.Time {
	p, err := t.peer(id)
	if err != nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active
}

// ConnectedURL returns the URL at which member id is connected, or "".
func (t *Transport) ConnectedURL(id uint64) string {
	p, err := t.peer(id)
	if err != nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active.IsZero() {
		return ""
	}
	return p.current.url
}

// FeatureLevel returns the highest feature level that member id reported when it last connected, or 0 if it
// has not connected since this process started.
func (t *Transport) FeatureLevel(id uint64) feature.Level {
	if id == t.cfg.ID {
		return feature.Supported
	}
	p, err := t.peer(id)
	if err != nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.level
}

// Replica reports whether member id ran with --replica when it last connected. It is false if the member
// has not connected since this process started.
func (t *Transport) Replica(id uint64) bool {
	if id == t.cfg.ID {
		return t.cfg.Replica
	}
	p, err := t.peer(id)
	if err != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replica
}

func (p *peer) setActive(since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch was := p.active; {
	case was.IsZero() && !since.IsZero():
		p.counts.active.Set(1)
	case !was.IsZero() && since.IsZero():
		p.counts.active.Set(0)
		p.counts.disconnected.Inc()
	}
	p.active, p.trips, p.clockOffset = since, nil, 0
	p.counts.clockOffset.Set(0)
}

// A round trip is the fastest of up to tripsMax, and of at least tripsMin, so that load does not pass for distance.
const tripsMin, tripsMax = 2, 30

// RoundTrip returns the fastest recent round trip to member id, or 0 if that is not known.
func (t *Transport) RoundTrip(id uint64) time.Duration {
	p, err := t.peer(id)
	if err != nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.trips) < tripsMin {
		return 0
	}
	return slices.Min(p.trips)
}

func (p *peer) observeRoundTrip(trip time.Duration) {
	p.counts.roundTrip.Observe(trip.Seconds())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trips = append(p.trips[max(0, len(p.trips)+1-tripsMax):], trip)
}
