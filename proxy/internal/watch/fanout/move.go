package fanout

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/clock"
)

// Prepare waits until the client could resume all watches of the stream through another proxy. It
// returns an error if ctx ends first, or the compact revision is unknown. Otherwise the stream creates no
// more watches, and the caller must end it.
func (s Stream) Prepare(ctx context.Context) error {
	barrier, err := s.cs.server.config.Barriers.Wait(ctx)
	if err != nil {
		return err
	}
	s.cs.server.config.Hubs.want(barrier.Header.Revision)
	s.cs.addMoving(1)
	for prepared, sent := false, false; !sent; {
		s.cs.with(false, func(c *watch.Core) { //nolint:contextcheck // streams to hubs are shared
			prepared = prepared || c.PrepareResume(barrier.CompactRevision)
			sent = prepared && c.Backlog() == 0 && !c.Wanted()
		})
		// The last pause lets a load balancer forward the responses. It may discard them when the stream ends.
		if err := clock.Pause(ctx, progressPoll); err != nil {
			s.cs.addMoving(-1)
			return err
		}
	}
	return nil
}

func (cs *clientStream) addMoving(n int) {
	cs.mu.Lock()
	cs.moving += n
	cs.mu.Unlock()
	cs.task.wake()
}

// End ends the stream with the status err.
func (s Stream) End(err error) { s.cs.finish(err) }
