package history

import (
	"cmp"
	"slices"
	"time"
)

// Hold is one interval in which a client held a lock. Until is the release time, or the last time
// at which the client's lease was guaranteed to be alive.
type Hold struct {
	Lock, Client string
	From, Until  time.Duration
}

// CheckLocks reports two clients that held a lock at once, according to the lease responses they
// received.
func CheckLocks(holds []Hold) []Violation {
	f := &findings{check: "lock"}
	holds = slices.SortedFunc(slices.Values(holds), func(a, b Hold) int {
		return cmp.Or(cmp.Compare(a.Lock, b.Lock), cmp.Compare(a.From, b.From))
	})
	var last Hold // the hold with the latest end so far
	for _, h := range holds {
		if h.Lock == last.Lock && h.From < last.Until {
			f.add("%s held %s from %v, while %s held it from %v to %v", h.Client, h.Lock, h.From, last.Client, last.From, last.Until)
		}
		if h.Lock != last.Lock || h.Until > last.Until {
			last = h
		}
	}
	return f.all
}
