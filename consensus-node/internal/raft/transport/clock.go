package transport

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// clockOffsetMax is the largest difference between two wall clocks that is not logged.
const clockOffsetMax = time.Second

// ClockOffset returns how far the wall clock of member id is ahead of this member's at least. It is negative for a
// clock that is behind, and 0 if the member is not connected.
func (t *Transport) ClockOffset(id uint64) time.Duration { return t.link(id).clockOffset }

// observeClock records the member's wall clock. It was read at an unknown moment of the round trip that has just
// ended, so only a difference beyond that counts.
func (p *peer) observeClock(wallMs int64, trip time.Duration) {
	if wallMs == 0 {
		return
	}
	ahead := time.Duration(wallMs-host.Now().UnixMilli()) * time.Millisecond
	offset := max(ahead, min(ahead+trip, 0))
	p.mu.Lock()
	before := p.link.clockOffset
	p.link.clockOffset = offset
	p.mu.Unlock()
	p.counts.clockOffset.Set(offset.Seconds())
	if offset.Abs() > clockOffsetMax && before.Abs() <= clockOffsetMax && p.clockWarnings.Allow("") {
		p.cfg.Logger.Warn("a member's clock differs from this member's by more than a second: synchronize the clocks",
			"member", label(p.id), "ahead_by", offset.Round(time.Millisecond).String())
	}
}
