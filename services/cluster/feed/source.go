package feed

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// lateMax is how long a source may lack a position that the service knows from elsewhere.
const lateMax = timing.T

// source records what the bus, or one stream from a node, has delivered. The zero value has delivered nothing.
type source struct {
	// position is the highest of any message, and heard the time of the last message.
	position uint64
	heard    time.Time
	// due is the position that the service knew at the time sampled. It is a little old on purpose: of two sources
	// that work, one is always ahead. onTime is the time of the last message that had reached it.
	due             uint64
	sampled, onTime time.Time
}

// observe records a message. known is the highest position that the service knew when the message arrived.
func (s *source) observe(now time.Time, position, known uint64, model timing.Model) {
	if now.Sub(s.heard) > model.Of(lateMax) { // the last sample is too old to say anything
		s.due = known
	}
	s.position, s.heard = max(s.position, position), now
	if s.position >= s.due {
		s.onTime = now
	}
	if now.Sub(s.sampled) >= checkInterval {
		s.due, s.sampled = known, now
	}
}

// late reports whether no message has been on time for lateMax.
func (s *source) late(now time.Time, model timing.Model) bool {
	return now.Sub(s.onTime) > model.Of(lateMax)
}
