package engine

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/simtime"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
)

// A distant proxy gets credit for many responses. Live deliveries may use all of it, and the backlog only a little.
func TestLittleOfTheBacklogIsInFlightToADistantProxy(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	for name, c := range map[string]struct {
		kind     egress.Kind
		inFlight uint64
	}{"live": {egress.Live, 32}, "backlog": {egress.Past, 4}} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				limits := egress.DefaultLimits()
				s, sent := newStream(1, limits), uint64(0)
				// send returns the number of responses that fit into the credit for one round trip.
				send := func() uint64 {
					ctx, cancel := context.WithTimeout(t.Context(), roundTrip)
					defer cancel()
					for before := sent; ; sent++ {
						for !s.queue.Lagging() {
							s.queue.Deliver(&watchv1.Delivery{Registrations: []uint64{1}}, c.kind, limits.ResponseBytes/4)
						}
						s.arm()
						if _, err := s.sendQueue.Next(ctx); err != nil {
							s.sendQueue.Taken(sent)
							return sent - before
						}
						s.queue.Take()
					}
				}
				for range 20 { // the lane learns the round trip
					send()
				}
				require.Equal(t, c.inFlight, send())
			})
		})
	}
}
