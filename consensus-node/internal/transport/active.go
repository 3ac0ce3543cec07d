package transport

import (
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/feature"
)

// ActiveSince tells since when messages to member id can be delivered without a break; zero if they cannot now, or if id is not known.
func (t *Transport) ActiveSince(id uint64) time.Time {
	p, err := t.peer(id)
	if err != nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active
}

// FeatureLevel returns the highest level that member id supports, or 0 if it is not connected.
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
	if p.active.IsZero() {
		return 0
	}
	return p.level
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
	p.active = since
}
