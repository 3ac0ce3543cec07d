package calls

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/timing"
)

// CheckAfterOutages takes a read barrier after each period without a leader, until ctx ends. The nodes may have
// returned with older data, which only a barrier shows, and a proxy without watch-hubs takes no others.
func (c *Client) CheckAfterOutages(ctx context.Context) {
	follower := c.config.Topology
	var checked <-chan struct{} // identifies the last period with a leader that needs no barrier
	for {
		_, changed := follower.Changed()
		if led := follower.WhileLeader(); led.Err() == nil && led.Done() != checked {
			if checked != nil && !c.tryBarrier(ctx) && ctx.Err() == nil {
				continue
			}
			checked = led.Done()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// tryBarrier reports whether a read barrier succeeded, and pauses if it did not.
func (c *Client) tryBarrier(ctx context.Context) bool {
	_, err := c.Do(ctx, Barrier(routing.Barrier))
	if err != nil {
		_ = clock.Pause(ctx, c.config.Topology.Timing().Of(timing.T)) // the caller checks ctx
	}
	return err == nil
}
