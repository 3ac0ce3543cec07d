package engine

import (
	"sync/atomic"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// stalledAfter is how long the engine may go without a tick at which it keeps up, before it counts as stalled.
const stalledAfter = 2 * tickEvery

// times records when revisions reached the hub, so that proxies can explain late deliveries. It is nil while tracing
// is off, and then records nothing. Only report may be called from other goroutines than the engine's.
type times struct {
	applied, received stage.Timeline
	// keptUp is the last tick at which little input was waiting.
	keptUp stage.Time
	stall  atomic.Pointer[interval]
}

type interval struct{ from, to stage.Time }

// running records that the engine runs now, and whether this is a tick at which it keeps up.
func (t *times) running(keepsUp bool) {
	if t == nil {
		return
	}
	now := stage.Now()
	if t.keptUp != 0 && now.Sub(t.keptUp) > stalledAfter {
		t.stall.Store(&interval{t.keptUp, now})
	}
	if keepsUp {
		t.keptUp = now
	}
}

// fetched records when a node applied the revisions of a message that fills a gap.
func (t *times) fetched(m *feedv1.Message) {
	if t == nil || len(m.GetAgesNs()) != len(m.GetRevisions()) {
		return
	}
	now := stage.Now()
	for i, age := range m.GetAgesNs() {
		t.applied.PassAt(m.GetRevisions()[i].GetRevision(), now-stage.Time(age))
	}
}

// report returns the times for a response that is sent now.
func (t *times) report(deliveries []*watchv1.Delivery) *watchv1.HubTimes {
	if t == nil {
		return nil
	}
	now := stage.Now()
	report := &watchv1.HubTimes{
		SentNs: int64(now), AppliedNs: make([]int64, len(deliveries)), ReceivedNs: make([]int64, len(deliveries)),
	}
	for i, d := range deliveries {
		first := d.GetTo()
		if revisions := d.GetRevisions(); len(revisions) > 0 {
			first = revisions[0].GetRevision()
		}
		received := t.received.When(first, now)
		report.ReceivedNs[i] = int64(received)
		report.AppliedNs[i] = int64(t.applied.When(first, received))
	}
	if stall := t.stall.Load(); stall != nil {
		report.StalledFromNs = int64(stall.from)
		report.StalledToNs = int64(stall.to)
	}
	return report
}
