package discovery

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// A replica is current while its last barriersNeeded read barriers each took less than barrierTimeout.
const (
	barrierInterval = 250 * time.Millisecond
	barrierTimeout  = timing.T * 3 / 4
	barriersNeeded  = 4
)

// TrackReplica keeps the topology's report of whether this replica is current, until ctx ends. A read
// barrier tests both directions of the link to the leader, the disk and apply.
func (r *Registry) TrackReplica(ctx context.Context, model func() timing.Model, barrier func(context.Context) error, log *slog.Logger) {
	for passed := 0; clock.Pause(ctx, barrierInterval) == nil; {
		bounded, cancel := context.WithTimeout(ctx, model().Of(barrierTimeout))
		if passed++; barrier(bounded) != nil {
			passed = 0
		}
		cancel()
		if current := passed >= barriersNeeded; current != r.current.Load() && ctx.Err() == nil {
			log.Info("the replica's state changed", "keeps_up_with_leader", current)
			r.current.Store(current)
			r.Changed()
		}
	}
}
