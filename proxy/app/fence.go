package app

import (
	"context"
	"errors"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// fenceGrace is the least time for which a watch stream stays open behind a fence. It lets the last events arrive and
// a failed cutover lift its fence, and slows down a client that watches again at once.
const fenceGrace = 2 * timing.T

// endFencedWatches ends the watch streams of a fenced cluster, which would miss the writes to the new primary. It
// returns when ctx is done.
func (p *Proxy) endFencedWatches(ctx context.Context) {
	for {
		if _, ok := await.Until(ctx, p.topology.Changed, func(t *routing.Table) bool { return t.Fenced }); !ok {
			return
		}
		streams := p.watches.Streams()
		if clock.Pause(ctx, p.topology.Timing().Of(fenceGrace)) != nil {
			return
		}
		// The table can have the report of a member that has not learned that the fence was lifted.
		if _, err := p.calls.Do(ctx, calls.PrimaryCheck()); !errors.Is(err, api.ErrFenced) {
			continue
		}
		for _, stream := range streams {
			if !api.IgnoresFence(stream.Context()) { //nolint:contextcheck // it is the context of the client's call
				stream.End(api.ErrFenced)
			}
		}
	}
}
