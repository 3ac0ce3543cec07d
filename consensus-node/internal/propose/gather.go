package propose

import (
	"sync/atomic"
	"time"
)

const (
	// GatherWritersMin is how many writes must have been under way at a time for any to wait: with fewer there is little to share.
	GatherWritersMin = 8
	// GatherPerWriter is how long a write waits at most for each of those, about twice what it takes to answer a client, to tell a watcher,
	// and to hear from the client again.
	GatherPerWriter = 200 * time.Microsecond
	// GatherMax bounds the whole wait.
	GatherMax = 20 * time.Millisecond
	// gatherPercent of them are waited for. The last ones may have gone for good.
	gatherPercent = 80
	// With each pack one in forgetShare of the writers that are missing is forgotten.
	forgetShare = 8
	// All are after a pause of forgetAfter between two writes.
	forgetAfter = 5 * GatherMax
)

// gathering has writes wait for each other while processors are saturated; see the package comment. The packer's lock guards it.
type gathering struct {
	saturated func() bool // nil: nothing ever waits
	// writers is the most writes that were queued or in flight at a time lately.
	writers int
	last    time.Duration // when a write came
	timer   *time.Timer   // nil until needed
	// expected is until when another entry is counted on, as a time.Duration. It is read without the lock.
	expected atomic.Int64
}

// Expects tells whether writers are waiting for each other, or did a moment ago: another entry is likely within GatherMax. It never blocks.
func (p *Packer) Expects() bool { return p.cfg.Now() < time.Duration(p.gathering.expected.Load()) }

// active tells whether writes wait for each other.
func (g *gathering) active() bool {
	return g.saturated != nil && g.writers >= GatherWritersMin && g.saturated()
}

// came takes in that a write was queued.
func (g *gathering) came(underWay int, now time.Duration) {
	if now-g.last >= forgetAfter {
		g.writers = 0
	}
	g.writers, g.last = max(g.writers, underWay), now
	if g.active() {
		g.expected.Store(int64(now + GatherMax))
	}
}

// packed takes in that a pack was made. Clients that are on their way back do not show: if they were forgotten at once, a crowd that had
// fallen into two halves would stay so.
func (g *gathering) packed(underWay int) {
	g.writers -= (g.writers - underWay + forgetShare - 1) / forgetShare
}

// underWay is how many writes are queued or in flight; the caller holds the lock.
func (p *Packer) underWay() int { return p.backlog.len() + len(p.waiting) }

// gathers tells whether the ordinary writes wait for more, and has Run look again when their time is over. The caller holds the lock, and has seen that
// there are some and that one entry takes them all.
func (p *Packer) gathers() bool {
	g, q := &p.gathering, &p.backlog.ordinary
	if !g.active() || q.writes[0].alone() || 100*len(q.writes) >= gatherPercent*g.writers {
		return false
	}
	left := q.writes[0].at + min(time.Duration(g.writers)*GatherPerWriter, GatherMax) - p.cfg.Now()
	switch {
	case left <= 0:
		return false
	case g.timer == nil:
		g.timer = time.AfterFunc(left, p.signal)
	default:
		g.timer.Reset(left)
	}
	return true
}
