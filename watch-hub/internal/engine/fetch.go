package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/source"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// scanTask is a running history scan.
type scanTask struct {
	cancel context.CancelFunc
	// processed is signaled when the core has consumed the last message.
	processed chan struct{}
}

// startScan fetches history for a scan. It reads the next message only after the core has consumed
// the previous one.
func (e *Engine) startScan(ctx context.Context, start hub.StartHistory) {
	ctx, cancel := context.WithCancel(ctx)
	p := &scanTask{cancel: cancel, processed: make(chan struct{}, 1)}
	e.scans[start.Scan] = p
	e.config.Metrics.fetches.Inc()
	e.tasks.Go(func() {
		defer cancel()
		// Jitter spreads the requests and gives more registrations time to share the scan.
		wait(ctx, rand.N(holeDelayMax), nil)
		err := e.config.Nodes.History(ctx, start.After, start.UpTo, start.Ranges, func(m *feedv1.Message) error {
			e.post(ctx, func() {
				if e.scans[start.Scan] == p {
					e.core.History(start.Scan, e.sawAuth(m))
				}
			})
			select {
			case <-p.processed:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		if ctx.Err() != nil {
			return
		}
		e.post(ctx, func() {
			if e.scans[start.Scan] == p {
				delete(e.scans, start.Scan)
				e.core.HistoryEnded(start.Scan, errors.Is(err, source.ErrCompacted))
			}
		})
	})
}

// lookUpsMax limits concurrent lookups of previous values: a large deletion can cause hundreds, and each
// response takes megabytes on the node. One of them is reserved for lookups of at most fewKeys keys, so that
// they do not queue behind the large ones.
const (
	lookUpsMax = 4
	fewKeys    = 64
)

// lookUp fetches previous values in the background, one response at a time, until no key is needed
// any more.
func (e *Engine) lookUp(ctx context.Context, lookup hub.LookUp) {
	e.config.Metrics.lookups.Add(float64(len(lookup.Keys)))
	e.tasks.Go(func() {
		few, taken := e.lookingFew, e.looking
		if len(lookup.Keys) > fewKeys {
			few = nil
		}
		waits := len(e.looking) == cap(e.looking)
		select {
		case e.looking <- struct{}{}:
		case few <- struct{}{}:
			taken = few
		case <-ctx.Done():
			return
		}
		defer func() { <-taken }()
		keys := lookup.Keys
		if waits { // the registrations may have ended during the wait
			keys = e.answer(ctx, keys, nil)
		}
		for len(keys) > 0 {
			kvs, err := e.config.Nodes.PreviousValues(ctx, keys)
			if err != nil {
				return // the engine is stopping
			}
			keys = e.answer(ctx, keys, kvs)
		}
	})
}

// answer passes kvs, the values of a prefix of keys, to the core and waits for it to process them.
// It returns the remaining keys that are still needed, or nil if ctx is done.
func (e *Engine) answer(ctx context.Context, keys []*consensusv1.KeyAt, kvs [][]byte) []*consensusv1.KeyAt {
	wanted, _ := e.query(ctx, func() []*consensusv1.KeyAt {
		if len(kvs) > 0 {
			e.core.Values(keys[:len(kvs)], kvs)
		}
		return e.core.Wanted(keys[len(kvs):])
	})
	return wanted
}

// repair is the state of the backfill that fetches revisions missing from the change feed.
type repair struct {
	running bool
	// awaitingMessage is true while the repair waits for a message that may be in flight. Closing hurry
	// ends the wait.
	awaitingMessage bool
	hurry           chan struct{}
}

// Delays before missing revisions are fetched. A higher head revision alone does not prove a loss, because
// the changes may be in flight, so it gets behindDelay. Other gaps get a short jitter, so that reordered
// messages can arrive and hubs that missed the same message do not all fetch at once.
const (
	behindDelay  = timing.T * 15 / 100
	holeDelayMax = 10 * time.Millisecond
	bodyDelayMax = 2 * time.Millisecond
)

func delay(cause window.Cause, model timing.Model) time.Duration {
	switch cause {
	case window.Behind:
		return model.Of(behindDelay) + rand.N(holeDelayMax)
	case window.BodyLess:
		return rand.N(bodyDelayMax)
	case window.Hole, window.Heartbeat, window.Reset:
	}
	return rand.N(holeDelayMax)
}

// startRepair starts a backfill if revisions are missing from the change feed and none is running.
func (e *Engine) startRepair(ctx context.Context) {
	need, ok := e.core.Need()
	switch {
	case !ok:
		return
	case e.repair.running:
		if e.repair.awaitingMessage && need.Cause != window.Behind {
			e.repair.awaitingMessage = false
			close(e.repair.hurry)
		}
		return
	}
	e.repair = repair{running: true, awaitingMessage: need.Cause == window.Behind, hurry: make(chan struct{})}
	hurry := e.repair.hurry
	e.tasks.Go(func() {
		wait(ctx, delay(need.Cause, e.config.Topology.Timing()), hurry)
		e.post(ctx, func() { e.fill(ctx) })
	})
}

// errGapClosed ends a backfill whose remaining revisions the hub has skipped or received otherwise.
var errGapClosed = errors.New("the gap is closed")

// fill fetches the revisions that are still missing.
func (e *Engine) fill(ctx context.Context) {
	need, ok := e.core.Need()
	if !ok {
		e.repair.running = false
		return
	}
	e.config.Metrics.gaps.WithLabelValues(string(need.Cause)).Inc()
	e.config.Log.Debug("backfilling missed changes", "cause", string(need.Cause), "after", need.After, "up_to", need.UpTo)
	backfill := &hub.Backfill{UpTo: need.UpTo}
	e.tasks.Go(func() {
		err := e.config.Nodes.History(ctx, need.After, need.UpTo, nil, func(m *feedv1.Message) error {
			closed, ok := e.query(ctx, func() bool {
				e.times.fetched(m)
				e.core.Backfill(backfill, e.sawAuth(m))
				e.trace(ctx, time.Now(), nil)
				return e.core.Stats().Position >= need.UpTo
			})
			if !ok {
				return ctx.Err()
			}
			if closed && m.GetLastRevision() < need.UpTo {
				return errGapClosed
			}
			return nil
		})
		e.post(ctx, func() { e.filled(ctx, need, err) })
	})
}

func (e *Engine) filled(ctx context.Context, need window.Need, err error) {
	switch {
	case err == nil, e.core.Stats().Position >= need.UpTo:
		e.config.Metrics.backfills.WithLabelValues(string(need.Cause)).Inc()
	case errors.Is(err, source.ErrCompacted):
		if !e.core.LiveCompacted() {
			// The hub has not seen the compaction yet; a heartbeat will report it.
			e.tasks.Go(func() {
				wait(ctx, tickEvery, nil)
				e.post(ctx, func() { e.repair.running = false })
			})
			return
		}
		e.config.Log.Warn("changes were compacted before this hub saw them", "after", need.After, "up_to", need.UpTo)
	}
	e.repair.running = false
}

func wait(ctx context.Context, d time.Duration, hurry <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-hurry:
	case <-ctx.Done():
	}
}
