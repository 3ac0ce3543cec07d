package watch

import (
	"math"
	"slices"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// Asked is the number of progress requests that wait for Progress.
func (c *Core) Asked() int { return c.asked }

// Reached tells whether no watch is about to come to a revision: each was sent everything up to it, or is not waited for since it catches up,
// is suspended, or starts later.
func (c *Core) Reached(revision int64) bool {
	return !slices.ContainsFunc(c.watches.all, func(w *Watch) bool {
		if w.reg == 0 || w.start-1 > revision {
			return false
		}
		if w.feed == nil {
			return w.covered >= w.told // it joins in a moment
		}
		return w.sent() < revision || w.future()
	})
}

// Progress answers the first n progress requests with what is so now. Where that is less than the revision, one more answer follows when it
// is Reached.
func (c *Core) Progress(n int, revision int64) {
	for range min(n, c.asked) {
		c.asked--
		c.answer(entry{all: true})
	}
	c.due = max(c.due, revision)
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
	if c.Reached(c.due) {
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
