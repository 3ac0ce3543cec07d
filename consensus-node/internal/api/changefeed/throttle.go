package changefeed

import (
	"context"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// historyStep is how long one reading of a watch's past may take. Entries that come meanwhile wait for the processor.
	historyStep = time.Millisecond / 4
	// After a reading there is a rest for the reading itself, pauseFactorMin times as long, and one for what the hub, the proxy and the network do
	// with what it found: pausePerEvent for each event and pausePerByte for each byte. So what waited for a disk, or passed over other keys,
	// goes on soon. Together they are at most pauseFactorMax times the reading, and pauseMax. That is for one processor: with
	// more the rest is shorter by as many times, so that the past has about the same share of them.
	pauseFactorMin = 8
	pauseFactorMax = 80
	pausePerEvent  = 100 * time.Microsecond
	pausePerByte   = 500 * time.Nanosecond
	pauseMax       = 25 * time.Millisecond
	// catchUpFactor is how many times as many revisions must be told as come.
	catchUpFactor = 4
	// busyRate is how many revisions a second make it worth to rest, as seen over busyWindow at least: writes that wait make no revisions, and
	// need a rest most.
	busyRate   = 100
	busyWindow = 100 * time.Millisecond
	// turnTimeout is how long a reader waits for its turn: one revision may take long to read, and a hub gives up a node that says nothing.
	turnTimeout = 500 * time.Millisecond
)

// throttle has those who read the past for watches do so one after the other. While many entries come there is a rest after each reading, in
// which nobody reads: a hundred that rested at the same time would leave no room for entries.
type throttle struct {
	turn       chan struct{} // holds a token while it is somebody's turn
	head       func() int64  // the last revision
	processors int

	// What who has the turn needs: when there is to be another reading; and whether many revisions come, as of when, and of which revision.
	next time.Time
	busy bool
	asOf time.Time
	seen int64
}

func newThrottle(head func() int64, processors int) throttle {
	return throttle{turn: make(chan struct{}, 1), head: head, processors: processors, busy: true, asOf: time.Now()}
}

// do waits for a turn and for the end of the rest before it, and has something read. The past must be over one day, so there is no rest after it where
// the revisions that were told are not many more than came since the reader's last reading.
func (p *throttle) do(ctx context.Context, h *history, read func() (covered int64, found []*feedv1.Revision, err error)) error {
	timeout := time.NewTimer(turnTimeout)
	defer timeout.Stop()
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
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

// pauseAfter is how long nobody reads after a reading that took so long and found these.
func pauseAfter(took time.Duration, found []*feedv1.Revision) time.Duration {
	pause := pauseFactorMin * took
	for _, revision := range found {
		for _, event := range revision.GetEvents() {
			pause += pausePerEvent + time.Duration(len(event.GetKv()))*pausePerByte
		}
	}
	return min(pause, pauseFactorMax*took, pauseMax)
}
