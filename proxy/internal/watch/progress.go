package watch

import (
	"math"
	"slices"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// Asked is the number of progress requests that wait for Progress.
func (c *Core) Asked() int { return c.asked }

// Reached tells whether the watches that are worth waiting for have been sent everything up to a revision: all but those that catch up.
func (c *Core) Reached(revision int64) bool {
	return !slices.ContainsFunc(c.watches.all, func(w *Watch) bool { return !w.catchesUp && w.short(revision) })
}

// Progress answers the first n progress requests with what is so now. Where that is less than the revision for any watch, one more answer follows
// when all have come there.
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
		w.catchesUp = w.feed == nil // it was waited for once
	}
}

// short tells that a watch is yet to come to where it can be given a notice at a revision.
func (w *Watch) short(revision int64) bool {
	return !w.ended && w.start-1 <= revision && (!w.current() || w.sent() < revision)
}

// dueNow tells that an answer is owed, and can be given.
func (c *Core) dueNow() bool {
	return c.due > 0 && !slices.ContainsFunc(c.watches.all, func(w *Watch) bool { return w.short(c.due) })
}

// Wanted tells that a progress request is remembered; Next looks again each time.
func (c *Core) Wanted() bool { return c.wanted || c.due > 0 }

func (c *Core) notice(w *Watch, revision int64) wire.WatchHead {
	w.told = max(w.told, revision)
	return c.head(w)
}

// progress answers a client's progress request; see the package comment for the rule. The answers go before everything
// else that waits: what they say is true at this moment. Watches that the client has not been told of do not count: clientv3
// would cancel them as strays.
func (c *Core) progress() {
	if c.dueNow() {
		c.due = 0
	}
	live, current, untold := 0, 0, false
	least, needed := int64(math.MaxInt64), int64(0) // where the watches are, and what a common notice must reach
	var any *Watch
	for _, w := range c.watches.all {
		if w.ended || !w.announced {
			// The common notice would speak for one that ended as compacted, too, as long as its client does not know.
			untold = untold || w.announced && w.finish > 0
			continue
		}
		live++
		needed = max(needed, w.told, w.start-1)
		least = min(least, w.sent())
		if w.current() {
			current++
			any = w
		}
	}
	switch {
	case live == 0:
		// They have ended since it was asked.
	case current == 0:
		c.wanted = true
	case current == live && least >= needed && !untold:
		for _, w := range c.watches.all {
			if w.announced {
				w.told = max(w.told, least)
			}
		}
		head := c.notice(any, least)
		head.WatchID = invalidID
		c.answerFirst(entry{control: &head})
	default:
		var notices []entry
		for _, w := range c.watches.all {
			if w.announced && w.current() && w.id != invalidID { // what that one is told would be for all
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
