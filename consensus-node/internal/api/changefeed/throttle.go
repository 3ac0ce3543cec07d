package changefeed

import (
	"context"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

const (
	// historyStep limits the duration of one history read, because new Raft entries wait for the CPU during
	// it.
	historyStep = time.Millisecond / 4
	// A read is followed by a pause of pauseFactorMin times its duration, plus pausePerEvent and
	// pausePerByte for the work that its results cause in the hub, the proxy and the network. A read
	// that mostly waited for the disk or skipped other keys therefore resumes soon. The pause is at most
	// pauseFactorMax times the read and at most pauseMax. It is divided by the number of processors, so
	// that history gets about the same share of the CPU on any machine.
	pauseFactorMin = 8
	pauseFactorMax = 80
	pausePerEvent  = 100 * time.Microsecond
	pausePerByte   = 500 * time.Nanosecond
	pauseMax       = 25 * time.Millisecond
	// No pause follows a read unless it covered at least catchUpFactor times as many revisions as were
	// written since the reader's previous read. Otherwise the reader might never catch up.
	catchUpFactor = 4
	// busyRate is the write rate, in revisions per second, from which history reads pause. It is measured
	// over at least busyWindow: over a shorter time, writes that are delayed would produce no revisions and
	// look idle, just when they need the pause most.
	busyRate   = 100
	busyWindow = 100 * time.Millisecond
	// slotTimeout limits the wait for other history reads, after which a read runs unthrottled. One revision
	// can take long to read, and a hub abandons a node that sends nothing.
	slotTimeout = 500 * time.Millisecond
)

// throttle runs history reads for watches one at a time. Under write load each read is followed by a
// pause that applies to all readers; separate pauses of many readers would leave no CPU for writes.
type throttle struct {
	slot       chan struct{} // holds a token while a reader runs
	head       func() int64  // returns the latest revision
	processors int

	// Guarded by slot: the earliest start of the next read, and whether the write rate was high when
	// last measured, with the time and head revision of that measurement.
	next time.Time
	busy bool
	asOf time.Time
	seen int64
}

func newThrottle(head func() int64, processors int) throttle {
	return throttle{slot: make(chan struct{}, 1), head: head, processors: processors, busy: true, asOf: time.Now()}
}

// do waits until no other history read runs and the current pause has ended, then calls read. A reader must
// eventually catch up, so no pause follows a read that barely outpaced the new revisions.
func (p *throttle) do(ctx context.Context, h *history, read func() (covered int64, found []*feedv1.Revision, err error)) error {
	timeout := time.NewTimer(slotTimeout)
	defer timeout.Stop()
	select {
	case p.slot <- struct{}{}:
		defer func() { <-p.slot }()
	case <-timeout.C:
		_, _, err := read()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := clock.Pause(ctx, time.Until(p.next)); err != nil {
		return err
	}
	began := time.Now()
	covered, found, err := read()
	if err != nil {
		return err
	}
	now, head := time.Now(), p.head()
	if passed := now.Sub(p.asOf); passed >= busyWindow {
		p.busy = float64(head-p.seen) >= busyRate*passed.Seconds()
		p.asOf, p.seen = now, head
	}
	arrived := head - h.head
	h.head = head
	if p.busy && covered >= catchUpFactor*arrived {
		p.next = now.Add(pauseAfter(now.Sub(began), found) / time.Duration(p.processors))
	}
	return nil
}

// pauseAfter returns the pause for a read with the given duration and results.
func pauseAfter(took time.Duration, found []*feedv1.Revision) time.Duration {
	pause := pauseFactorMin * took
	for _, revision := range found {
		for _, event := range revision.GetEvents() {
			pause += pausePerEvent + time.Duration(len(event.GetKv()))*pausePerByte
		}
	}
	return min(pause, pauseFactorMax*took, pauseMax)
}
