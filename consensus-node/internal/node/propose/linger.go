package propose

import (
	"sync/atomic"
	"time"
)

const (
	// LingerWritersMin is the write concurrency below which writes never linger (wait for more writes to
	// share their entry), because batching would save little.
	LingerWritersMin = 8
	// LingerPerWriter is the maximum linger time per concurrent writer. It is about twice the time
	// to respond to a client, notify a watcher and receive the client's next request.
	LingerPerWriter = 200 * time.Microsecond
	// LingerMax limits the total linger time.
	LingerMax = 20 * time.Millisecond
	// lingerPercent is the share of the recent writers whose writes must be queued to end the wait. The
	// others may never write again.
	lingerPercent = 80
	// Each proposed entry lowers linger.writers by 1/forgetShare of its excess over the writes that are
	// queued or in flight.
	forgetShare = 8
	// A pause of forgetAfter between two writes resets linger.writers, the estimate of concurrent writers.
	forgetAfter = 5 * LingerMax
)

// linger delays writes, so that more of them share an entry, while the CPUs are saturated; see the package
// comment. The Packer's lock guards it.
//
// Without it a put takes 1.54x the CPU time in the benchmark row put-100 (standalone), and 1.65x in
// put-watched-10000 (split).
type linger struct {
	saturated func() bool // nil disables lingering
	// writers is the recent peak of writes queued or in flight.
	writers int
	last    time.Duration // arrival time of the last write
	timer   *time.Timer   // nil until needed
	// expected is the Config.Now reading until which another entry is expected. It is read without the lock.
	expected atomic.Int64
}

// Expects reports whether writes are being delayed for batching or just were, so that another entry is likely
// within LingerMax. It never blocks.
func (p *Packer) Expects() bool { return p.cfg.Now() < time.Duration(p.linger.expected.Load()) }

// active reports whether writes should be delayed for batching.
func (g *linger) active() bool {
	return g.saturated != nil && g.writers >= LingerWritersMin && g.saturated()
}

// came records that a write was queued.
func (g *linger) came(outstanding int, now time.Duration) {
	if now-g.last >= forgetAfter {
		g.writers = 0
	}
	g.writers, g.last = max(g.writers, outstanding), now
	if g.active() {
		g.expected.Store(int64(now + LingerMax))
	}
}

// packed lowers the estimate of concurrent writers toward outstanding after an entry is packed. It does so
// gradually, because outstanding omits clients that are about to send again. If the estimate fell at once,
// writers that had split into two alternating batches would never merge again.
func (g *linger) packed(outstanding int) {
	g.writers -= (g.writers - outstanding + forgetShare - 1) / forgetShare
}

// outstanding returns the number of writes queued or in flight. The caller holds the lock.
func (p *Packer) outstanding() int { return p.backlog.len() + len(p.waiting) }

// lingers reports whether the ordinary writes should wait for more, and if so wakes Run when their linger
// time ends. The caller holds the lock and has checked that ordinary writes are queued and that they fit in
// one entry.
func (p *Packer) lingers() bool {
	g, q := &p.linger, &p.backlog.ordinary
	if !g.active() || q.writes[0].alone() || 100*len(q.writes) >= lingerPercent*g.writers {
		return false
	}
	return p.waitsUntil(q.writes[0].at + min(time.Duration(g.writers)*LingerPerWriter, LingerMax))
}

// packGap is the least time between two packs for each pack in flight, from PacksInFlight on. With a commit latency
// of 50 ms that allows 16 packs in flight, 3 ms apart. It also limits the rate of entries on CPUs whose saturation
// cannot be seen, such as those of a follower.
const packGap = 200 * time.Microsecond

// awaitsTurn reports whether a pack beyond PacksInFlight must wait, and if so makes sure that Run is woken. The
// caller holds the lock.
func (p *Packer) awaitsTurn() bool {
	if p.linger.saturated != nil && p.linger.saturated() {
		return true // until the next outcome
	}
	return p.waitsUntil(p.packedAt + time.Duration(len(p.packs))*packGap)
}

// waitsUntil reports whether a time is still to come, and if so wakes Run then. The caller holds the lock.
func (p *Packer) waitsUntil(end time.Duration) bool {
	switch g, left := &p.linger, end-p.cfg.Now(); {
	case left <= 0:
		return false
	case g.timer == nil:
		g.timer = time.AfterFunc(left, p.Resume)
	default:
		g.timer.Reset(left)
	}
	return true
}
