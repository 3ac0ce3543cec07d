package expiry

import (
	"slices"
	"time"
)

// become changes the state of a slot and updates the heap and the counters.
func (c *Clocks) become(i int32, state State) {
	s := c.slot(i)
	switch {
	case s.State == Foreign && state != Foreign:
		c.running++
	case s.State != Foreign && state == Foreign:
		c.running--
	}
	s.State = state
	switch {
	case state.runs() && s.pos < 0:
		s.key = min(s.Deadline, c.checkpointAt(c.lastMove, s)) // a time in the past only causes an early check
		c.push(i)
	case !state.runs() && s.pos >= 0:
		c.cut(s.pos)
	}
	if state == Foreign || state == Gone {
		c.setUrgency(s, Renewed)
	}
}

// Start starts the timer of a lease with the given deadline. It never shortens a running timer, and
// ignores leases that are Deciding or Gone.
func (c *Clocks) Start(id int64, deadline time.Duration) {
	i, ok := c.find(id)
	if !ok {
		return
	}
	s := c.slot(i)
	switch s.State {
	case Foreign:
		s.Deadline = deadline
		c.become(i, Live)
	case Live, Stopped:
		s.Deadline = max(s.Deadline, deadline)
	case Deciding, Gone:
	}
}

// Renew extends the deadline of a Live lease and reports whether the lease is Live. It never
// shortens a deadline.
func (c *Clocks) Renew(id int64, deadline time.Duration) bool {
	i, ok := c.find(id)
	if !ok || c.slot(i).State != Live {
		return false
	}
	s := c.slot(i)
	s.Deadline = max(s.Deadline, deadline)
	c.setUrgency(s, Renewed)
	return true
}

// Drop stops the timer of a lease that now has another owner.
func (c *Clocks) Drop(id int64) {
	if i, ok := c.find(id); ok {
		c.become(i, Foreign)
	}
}

// move changes the state of a lease and reports whether it was in state from.
func (c *Clocks) move(id int64, from, to State) bool {
	i, ok := c.find(id)
	if !ok || c.slot(i).State != from {
		return false
	}
	c.become(i, to)
	return true
}

// Stop blocks renewals of a Live lease. The lease can still expire.
func (c *Clocks) Stop(id int64) bool { return c.move(id, Live, Stopped) }

// Resume undoes Stop.
func (c *Clocks) Resume(id int64) bool { return c.move(id, Stopped, Live) }

// Undecide makes a lease Live again once its expiry proposal has certainly failed.
func (c *Clocks) Undecide(id int64) bool { return c.move(id, Deciding, Live) }

// Settle records that a lease whose expiry was proposed no longer exists.
func (c *Clocks) Settle(id int64) bool { return c.move(id, Deciding, Gone) }

// listMax limits the leases sorted at a time, to a few milliseconds of work.
const listMax = 1 << 16

// Due moves up to limit running leases whose deadline and Grace have passed to Deciding and returns them.
//
// It lists up to listMax of the longest overdue leases and returns them in table order, over
// several calls if needed, before listing more. Neighbouring rows are thus deleted together and
// share a database page. One call builds at most one list. If the listed leases were renewed, as
// all are one TTL after a takeover, it returns few or none and the next call continues.
func (c *Clocks) Due(now time.Duration, limit int) []int64 {
	var due []int64
	for looked := false; len(due) < limit; {
		if len(c.listed) == 0 {
			if looked || !c.list(now) {
				break
			}
			looked = true
			continue // all of them may have been renewed
		}
		id := c.listed[0]
		c.listed = c.listed[1:]
		if i, ok := c.find(int64(id)); ok && c.slot(i).State.runs() && c.slot(i).Deadline <= now-c.Grace {
			c.become(i, Deciding)
			due = append(due, int64(id))
		}
	}
	return due
}

// list examines the leases whose heap key has been reached and lists the overdue ones. It reports
// whether it examined any.
func (c *Clocks) list(now time.Duration) bool {
	c.listed = nil
	var early []int32
	for _, i := range c.first(now, listMax) {
		if s := c.slot(i); s.Deadline > now { // renewed since it was scheduled, or due for a checkpoint
			early = append(early, i)
		} else {
			c.listed = append(c.listed, uint64(s.ID))
		}
	}
	for _, i := range early {
		c.considerCheckpoint(now, c.slot(i))
		c.down(int(c.slot(i).pos))
	}
	slices.Sort(c.listed)
	return len(early) > 0 || len(c.listed) > 0
}

// countMax limits Overdue to a few milliseconds of work.
const countMax = 1 << 17

// Overdue estimates the number of leases that Due could examine at now. From countMax on, it
// returns the number of running timers.
func (c *Clocks) Overdue(now time.Duration) int {
	if n := c.before(now, 0, countMax); n < countMax {
		return n
	}
	return c.heap.len
}
