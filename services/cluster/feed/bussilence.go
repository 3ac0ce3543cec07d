package feed

import (
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// busSilenceMax is how long a service may get none of a leader's heartbeats over NATS.
const busSilenceMax = 5 * timing.T

// busSilence detects a connection to NATS that delivers nothing and reports no error, for example
// because its server has no route to the leader's. The zero value is ready to use.
type busSilence struct {
	mu             sync.Mutex
	received, term uint64 // at the last check
	checked        time.Time
	lasted         time.Duration
}

// check reports whether link has received nothing for too long, while one leader was in office.
func (s *busSilence) check(now time.Time, link *consensusv1.BusLink, state *cluster.State) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := state.Timing.Of(busSilenceMax)
	// After a pause of this process, the check can come before the messages that have waited.
	s.lasted += min(now.Sub(s.checked), limit/2)
	if !link.GetConnected() || link.GetReceived() != s.received || state.Leader == 0 || state.Term != s.term {
		s.lasted = 0
	}
	s.received = link.GetReceived()
	s.term = state.Term
	s.checked = now
	return s.lasted > limit
}
