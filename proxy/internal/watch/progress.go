package watch

import (
	"math"
	"slices"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

const progressWentBack = "a watch got a progress notification below a revision that it had reached"

// Asked returns the number of progress requests waiting for Progress.
func (c *Core) Asked() int { return c.asked }

// Reached reports whether the watches have been sent everything up to revision. It ignores watches
// that are catching up or start later.
func (c *Core) Reached(revision int64) bool {
	return !slices.ContainsFunc(c.watches.all, func(w *Watch) bool { return !w.catchesUp && w.short(revision) })
}

// Progress answers the first n progress requests with the revisions that the watches have reached. If any
// watch is still behind revision, one more response follows when all have reached it.
func (c *Core) Progress(n int, revision int64) {
	for range min(n, c.asked) {
		c.asked--
		c.answer(entry{all: true})
	}
	c.due = max(c.due, revision)
	if n == 0 {
		return
	}
	for _, w := range c.watches.all {
		w.catchesUp = w.feed == nil // later requests do not wait again for a watch that is still catching up
	}
}

// short reports whether w has yet to catch up far enough for a notification at revision. It is
// false for a watch that has ended or starts later.
func (w *Watch) short(revision int64) bool {
	return !w.ended() && w.start-1 <= revision && (!w.current() || w.sent() < revision)
}

// dueNow reports whether a progress response is owed and the watches have reached its revision.
func (c *Core) dueNow() bool {
	return c.due > 0 && !slices.ContainsFunc(c.watches.all, func(w *Watch) bool { return w.short(c.due) })
}

// Wanted reports whether a progress request is deferred. Next rechecks it on every call.
func (c *Core) Wanted() bool { return c.wanted || c.due > 0 }

func (c *Core) notice(w *Watch, revision int64) wire.WatchHead {
	w.order.AtLeast(revision, progressWentBack)
	w.sentRevision = max(w.sentRevision, revision)
	w.atEvent = false
	return c.head(w)
}

// progress answers a client's progress request; see the package comment for the rules. The
// responses go to the front of the queue because they describe the current state. Watches whose
// created response has not been sent are skipped, because clientv3 would cancel them as unknown.
func (c *Core) progress() {
	if c.dueNow() {
		c.due = 0
	}
	live, current, untold := 0, 0, false
	least, needed := int64(math.MaxInt64), int64(0) // lowest position; minimum revision for a stream-wide notification
	var any *Watch
	for _, w := range c.watches.all {
		if w.ended() || !w.announced {
			// A stream-wide notification would also advance a compacted watch whose cancellation
			// the client has not received yet.
			untold = untold || w.announced && w.finish > 0
			continue
		}
		live++
		needed = max(needed, w.sentRevision, w.start-1)
		least = min(least, w.sent())
		if w.current() {
			current++
			any = w
		}
	}
	switch {
	case live == 0:
		// All watches have ended since the request.
	case current == 0:
		c.wanted = true
	case current == live && least >= needed && !untold:
		for _, w := range c.watches.all {
			if w.announced {
				w.sentRevision = max(w.sentRevision, least)
			}
			if w.announced && !w.ended() {
				w.order.AtLeast(least, progressWentBack)
			}
		}
		head := c.notice(any, least)
		head.WatchID = invalidID
		c.answerFirst(entry{control: &head})
	default:
		var notices []entry
		for _, w := range c.watches.all {
			if w.announced && w.current() && w.id != invalidID { // a notification for ID -1 would apply to all watches
				head := c.notice(w, w.sent())
				notices = append(notices, entry{control: &head})
			}
		}
		if len(notices) == 0 {
			c.wanted = true
		}
		c.answerFirst(notices...)
	}
}
