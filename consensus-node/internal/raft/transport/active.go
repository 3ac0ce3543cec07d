package transport

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
)

// link is what this member's connections have shown of another member.
type link struct {
	// url is where the member is connected, and since is when that connection began. Both are zero while it is disconnected.
	url   string
	since time.Time
	// trips holds the latest round trips of the current connection, the newest last.
	trips []time.Duration
	// clockOffset is the result of Transport.ClockOffset.
	clockOffset time.Duration
	// level and replica are what the member reported when it last identified itself.
	level   feature.Level
	replica bool
}

// link returns a copy of what is known of member id, or the zero link for an unknown member.
func (t *Transport) link(id uint64) link {
	p, err := t.peer(id)
	if err != nil {
		return link{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link
}

// ActiveSince returns the start of the current uninterrupted connection to member id, or the zero
// time if the member is disconnected or unknown.
func (t *Transport) ActiveSince(id uint64) time.Time { return t.link(id).since }

// ConnectedURL returns the URL at which member id is connected, or "".
func (t *Transport) ConnectedURL(id uint64) string { return t.link(id).url }

// FeatureLevel returns the highest feature level that member id reported when it last connected, or 0 if it
// has not connected since this process started.
func (t *Transport) FeatureLevel(id uint64) feature.Level {
	if id == t.cfg.ID {
		return feature.Supported
	}
	return t.link(id).level
}

// Replica reports whether member id ran with --replica when it last connected. It is false if the member
// has not connected since this process started.
func (t *Transport) Replica(id uint64) bool {
	if id == t.cfg.ID {
		return t.cfg.Replica
	}
	return t.link(id).replica
}

// disconnected records the end of a session, and returns for how long the member was connected.
func (p *peer) disconnected() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := p.link.since
	if since.IsZero() {
		return 0
	}
	p.link = link{level: p.link.level, replica: p.link.replica}
	p.counts.active.Set(0)
	p.counts.clockOffset.Set(0)
	p.counts.disconnected.Inc()
	return time.Since(since)
}

// A round trip is the fastest of up to tripsMax, and of at least tripsMin, so that load does not pass for distance.
const tripsMin, tripsMax = 2, 30

// RoundTrip returns the fastest recent round trip to member id, or 0 if that is not known.
func (t *Transport) RoundTrip(id uint64) time.Duration {
	trips := t.link(id).trips
	if len(trips) < tripsMin {
		return 0
	}
	return slices.Min(trips)
}

// LatestRoundTrip is RoundTrip over the fewest measurements, so that it follows a change sooner.
func (t *Transport) LatestRoundTrip(id uint64) time.Duration {
	trips := t.link(id).trips
	if len(trips) == 0 {
		return 0
	}
	return slices.Min(trips[max(0, len(trips)-tripsMin):])
}

func (p *peer) observeRoundTrip(trip time.Duration) {
	p.counts.roundTrip.Observe(trip.Seconds())
	p.mu.Lock()
	defer p.mu.Unlock()
	// Copies of the link share the elements, so none is overwritten.
	p.link.trips = append(p.link.trips[max(0, len(p.link.trips)+1-tripsMax):], trip)
}
