package transport

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The rate starts at rateFirst bytes per second. It stays above rateLeast, because the cluster tolerates one
	// failure fewer until the transfer ends, and the leader retains its log meanwhile.
	rateFirst, rateLeast = 64 << 20, 32 << 20
	// paceInterval is the time between adjustments, which multiply the rate by one of the factors.
	paceInterval                       = 100 * time.Millisecond
	idleFactor, calmFactor, slowFactor = 2, 1.1, 0.7
	// tailShare is the share of writes that take longer than pacer.usual, and that may be slow during a transfer.
	tailShare = 0.05
	// slowLeast is the shortest latency that can count as slow.
	slowLeast = 5 * time.Millisecond
)

// pacer chooses the rate of outgoing snapshots from the latency of clients' writes. A write is slow if it takes
// twice the 95th percentile of the time without transfers. A pacer is safe for concurrent use.
type pacer struct {
	transfers    atomic.Int32
	usual        atomic.Int64 // a running estimate of that percentile
	writes, slow atomic.Int64 // in this interval

	mu    sync.Mutex
	rate  float64
	began time.Time // of this interval
	bytes int
}

// ObserveWrite reports the latency of a client's write. It is cheap and does not block.
func (t *Transport) ObserveWrite(took time.Duration) { t.pacer.observe(took) }

func (p *pacer) observe(took time.Duration) {
	// The steps up and down cancel out at the percentile. Losing one to a concurrent call does no harm.
	const step = 0.1
	switch usual := time.Duration(p.usual.Load()); {
	case p.transfers.Load() > 0:
		if p.writes.Add(1); took > max(2*usual, slowLeast) {
			p.slow.Add(1)
		}
	case took > usual:
		p.usual.Store(int64(float64(max(usual, slowLeast/2)) * (1 + step*(1-tailShare))))
	default:
		p.usual.Store(int64(float64(usual) * (1 - step*tailShare)))
	}
}

// begin counts a transfer until end is called.
func (p *pacer) begin(now time.Time) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.transfers.Add(1) == 1 {
		p.rate, p.began, p.bytes = rateFirst, now, 0
	}
	return func() { p.transfers.Add(-1) }
}

// next counts bytes that are about to be sent, and returns the rate for them.
func (p *pacer) next(bytes int, now time.Time) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if elapsed := now.Sub(p.began); elapsed >= paceInterval {
		achieved := float64(p.bytes) / elapsed.Seconds()
		switch writes, slow := p.writes.Swap(0), p.slow.Swap(0); {
		case float64(slow) > tailShare*float64(writes):
			p.rate = max(min(p.rate, achieved)*slowFactor, rateLeast)
		case achieved < p.rate/2: // something else is the limit
		case writes == 0:
			p.rate *= idleFactor
		default:
			p.rate *= calmFactor
		}
		p.began, p.bytes = now, 0
	}
	p.bytes += bytes
	return p.rate
}
