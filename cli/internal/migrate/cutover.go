package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// The source is fenced (made read-only) after a round of comparisons with at most settledKeys changed keys,
// or after roundsMax rounds. Each round compares only the keys that changed during the previous one.
const (
	settledKeys = 100
	roundsMax   = 5
)

// performInCutover runs a step beside the copier. The step ends when the copier does, and --fence-timeout ends the
// copier, because the step may be waiting behind its blocked send.
//
//nolint:contextcheck // x.work is derived from ctx
func (x *executor) performInCutover(ctx context.Context, s *state) error {
	preparing, prepared := context.WithCancel(x.work)
	var monitor sync.WaitGroup
	if s.last == raiseFence {
		x.log.Info("fencing the source", "alarm_member_id", fmt.Sprintf("%x", uint64(s.own)))
		x.fencedAt = time.Now()
		x.tasks.Go(func() {
			_ = clock.Pause(x.work, x.fenceTimeout) // only the first cause counts
			x.stop(fmt.Errorf("it did not finish within --fence-timeout=%v", x.fenceTimeout))
		})
	} else if x.standby && x.fencedAt.IsZero() {
		monitor.Go(func() {
			if err := x.cutover.awaitOutage(preparing); preparing.Err() == nil {
				x.stop(err)
			}
		})
	}
	err := x.perform(x.work, s)
	prepared()
	monitor.Wait()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errors.New("it was interrupted")
	}
	return cmp.Or(context.Cause(x.work), err)
}

// awaitOutage returns an error once a side has not answered for the command's timeout, or ctx has ended. Copying
// alone would wait for ever, while the operator needs to learn that the promotion takes --force.
func (c *copier) awaitOutage(ctx context.Context) error {
	for {
		_, err := c.within(ctx, "source", c.source.Head)
		if err == nil || c.writer.state().GetState().GetProgress().GetLoading() { // loading does not need the source
			_, err = c.within(ctx, "target", c.target.status)
		}
		if err := cmp.Or(err, clock.Pause(ctx, heartbeatInterval)); err != nil {
			return err
		}
	}
}

// compareKeys compares both sides while the source accepts writes, until few keys are left to compare.
func (c *copier) compareKeys(ctx context.Context) error {
	if err := c.compareAll(ctx); err != nil {
		return err
	}
	if err := c.checkV2(ctx, true); err != nil { // again, because the confirmation and the comparison can take long
		return err
	}
	if err := c.copyCompaction(ctx); err != nil {
		return err
	}
	for round := 1; ; round++ {
		_, compared, err := c.compareChanged(ctx)
		if err != nil || compared <= settledKeys {
			return err
		}
		if round == roundsMax {
			c.log.Warn("keys change about as fast as they are copied and compared, which lengthens the write pause of "+
				"the cutover", "changed_keys", compared)
			return nil
		}
	}
}

// copyLast copies and compares the changes from before the fence, and returns the source's revision.
func (c *copier) copyLast(ctx context.Context) (int64, error) {
	revision, _, err := c.compareChanged(ctx)
	if err != nil {
		return 0, err
	}
	// Polling misses a lease that was granted again with another TTL, so all are read once more.
	leases, err := c.source.Leases(ctx)
	if err != nil {
		return 0, err
	}
	c.writer.replaceLeases(leases)
	return revision, c.writer.flush(ctx)
}
