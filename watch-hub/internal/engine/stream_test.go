package engine

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
)

// Live events cannot overtake what is in flight. So the backlog may use the credit of a distant link only as far as
// the link carries it.
func TestBacklogInFlightFollowsTheLink(t *testing.T) {
	const roundTrip, partBytes = 200 * time.Millisecond, 256 << 10
	for name, c := range map[string]struct {
		bytesPerSecond time.Duration
		inFlight       uint64
	}{"slow": {1 << 20, 4}, "fast": {1 << 30, 32}} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				s, idleAt := newStream(1, egress.DefaultLimits()), time.Now()
				var acknowledged atomic.Uint64
				var inFlight uint64
				for sent := uint64(1); sent <= 200; sent++ {
					for !s.queue.Lagging() {
						s.queue.Deliver(&watchv1.Delivery{Registrations: []uint64{1}}, false, partBytes)
					}
					s.arm()
					_, err := s.sendQueue.Next(t.Context())
					require.NoError(t, err)
					s.queue.Take()
					inFlight = max(inFlight, sent-acknowledged.Load())

					idleAt = time.Now().Add(max(time.Until(idleAt), 0) + partBytes*time.Second/c.bytesPerSecond)
					time.AfterFunc(time.Until(idleAt)+roundTrip, func() {
						acknowledged.Store(sent)
						s.sendQueue.Taken(sent)
					})
				}
				require.Equal(t, c.inFlight, inFlight)
			})
		})
	}
}
