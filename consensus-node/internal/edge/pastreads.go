package edge

import (
	"context"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// historyStep is how long one reading of a watch's past may take. Entries that come meanwhile wait for the processor.
	historyStep = time.Millisecond / 4
	// After a reading there is a rest for the reading itself, historyRestsMin times as long, and one for what the hub, the proxy and the network do
	// with what it found: historyRestEvent for each event and historyRestByte for each byte. So what waited for a disk, or passed over other keys,
	// goes on soon. Together they are at most historyRestsMax times the reading, and historyRestMax. That is for one processor: with
	// more the rest is shorter by as many times, so that the past has about the same share of them.
	historyRestsMin  = 8
	historyRestsMax  = 80
	historyRestEvent = 100 * time.Microsecond
	historyRestByte  = 500 * time.Nanosecond
	historyRestMax   = 25 * time.Millisecond
	// historyGain is how many times as many revisions must be told as come.
	historyGain = 4
	// historyBusy is how many revisions a second make it worth to rest, as seen over historyWindow at least: writes that wait make no revisions, and
	// need a rest most.
	historyBusy   = 100
	historyWindow = 100 * time.Millisecond
	// historyPatience is how long a reader waits for its turn: one revision may take long to read, and a hub gives up a node that says nothing.
	historyPatience = 500 * time.Millisecond
)

// pastReads has those who read the past for watches do so one after the other. While many entries come there is a rest after each reading, in
// which nobody reads: a hundred that rested at the same time would leave no room for entries.
type pastReads struct {
	turn       chan struct{} // holds a token while it is somebody's turn
	head       func() int64  // the last revision
	processors int

	// What who has the turn needs: when there is to be another reading; and whether many revisions come, as of when, and of which revision.
	next time.Time
	busy bool
	asOf time.Time
	seen int64
}

func newPastReads(head func() int64, processors int) pastReads {
	return pastReads{turn: make(chan struct{}, 1), head: head, processors: processors, busy: true, asOf: time.Now()}
}

// do waits for a turn and for the end of the rest before it, and has something read. The past must be over one day, so there is no rest after it where
// the revisions that were told are not many more than came since the reader's last reading.
func (p *pastReads) do(ctx context.Context, h *history, read func() (told int64, found []*feedv1.Revision, err error)) error {
	patience := time.NewTimer(historyPatience)
	defer patience.Stop()
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-patience.C:
		_, _, err := read()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := clock.Pause(ctx, time.Until(p.next)); err != nil {
		return err
	}
	began := time.Now()
	told, found, err := read()
	if err != nil {
		return err
	}
	now, head := time.Now(), p.head()
	if passed := now.Sub(p.asOf); passed >= historyWindow {
		p.busy = float64(head-p.seen) >= historyBusy*passed.Seconds()
		p.asOf, p.seen = now, head
	}
	came := head - h.head
	h.head = head
	if p.busy && told >= historyGain*came {
		p.next = now.Add(restAfter(now.Sub(began), found) / time.Duration(p.processors))
	}
	return nil
}

// restAfter is how long nobody reads after a reading that took so long and found these.
func restAfter(took time.Duration, found []*feedv1.Revision) time.Duration {
	rest := historyRestsMin * took
	for _, revision := range found {
		for _, event := range revision.GetEvents() {
			rest += historyRestEvent + time.Duration(len(event.GetKv()))*historyRestByte
		}
	}
	return min(rest, historyRestsMax*took, historyRestMax)
}

// Readings share a message up to so many bytes, and up to the first that ends so long after the last message.
const (
	gatheredBytes = 64 << 10
	gatheredFor   = 100 * time.Millisecond
)

// gathered joins readings that found little. Each message wakes a hub, a proxy and the clients, which costs more than its events do.
type gathered struct {
	send     func(from, to int64, revisions []*feedv1.Revision) error
	bytesMax int

	from, to  int64 // the interval that was read and not sent
	revisions []*feedv1.Revision
	bytes     int
	sent      time.Time // the first reading goes at once
}

// add takes what was found up to a revision. What is more than bytesMax stays a message of its own.
func (g *gathered) add(revisions []*feedv1.Revision, to int64) error {
	bytes := 0
	for _, revision := range revisions {
		bytes += revision.SizeVT()
	}
	if g.bytes+bytes > g.bytesMax {
		if err := g.flush(); err != nil {
			return err
		}
	}
	g.revisions, g.to, g.bytes = append(g.revisions, revisions...), to, g.bytes+bytes
	if g.bytes < g.bytesMax && time.Since(g.sent) < gatheredFor {
		return nil
	}
	return g.flush()
}

// flush sends what was read, if anything.
func (g *gathered) flush() error {
	if g.from == g.to {
		return nil
	}
	err := g.send(g.from, g.to, g.revisions)
	g.from, g.revisions, g.bytes, g.sent = g.to, nil, 0, time.Now()
	return err
}
