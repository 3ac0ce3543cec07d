package expiry

import (
	"math"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// checkpointRetry is the wait before a checkpoint that did not reach the table is proposed again.
	checkpointRetry = timing.T / 2
	// A checkpoint holds whole seconds, rounded up. These limit how much the rounding may add: a lease whose remaining time is
	// further from a whole second waits until it passes the next one.
	refreshRoundingMax  = 250 * time.Millisecond
	handoverRoundingMax = 700 * time.Millisecond
	// never is a time that is not reached.
	never time.Duration = math.MaxInt64
)

// Urgency selects when the remaining TTL of a lease is checkpointed. Each level checkpoints no later than the one before.
type Urgency uint8

const (
	// Renewed is a lease whose timer runs from its grant or its last renewal. It gets no checkpoint, so that the
	// next owner restarts its TTL.
	Renewed Urgency = iota
	// Restarted is a lease that got its full TTL again after an outage. It is checkpointed once its client has missed
	// a renewal, so an election costs no entries for the leases of live clients.
	Restarted
	// Moved is a lease that has changed owner. It is checkpointed at once, and often while views keep changing.
	Moved
	// Leaving is a lease whose owner is stopping. It becomes Moved once its checkpoint is up to date.
	Leaving
)

// Fresh reports whether a lease's timer runs here and has not been restarted since its grant or last renewal.
func (c *Clocks) Fresh(id int64) bool {
	i, ok := c.find(id)
	return ok && c.slot(i).State.runs() && c.slot(i).urgency == Renewed && c.slot(i).RemainingS == 0
}

// Restart extends the deadline of a Fresh lease, which then stops being Fresh. It ignores other leases.
func (c *Clocks) Restart(now time.Duration, id int64, deadline time.Duration) {
	if !c.Fresh(id) {
		return
	}
	i, _ := c.find(id)
	s := c.slot(i)
	// Clients renew after a third of the TTL, and clientv3 up to half a second later than that.
	missed := s.Deadline - max(seconds(s.TTLS)-seconds(s.TTLS/2+1), 0)
	s.Deadline, s.Limit = max(s.Deadline, deadline), missed
	c.setUrgency(s, Restarted)
	c.lastMove = now
	c.reschedule(s, c.checkpointAt(now, s))
}

// Raise increases the checkpoint urgency of a lease that this instance owns. A renewal resets the urgency.
func (c *Clocks) Raise(now time.Duration, id int64, urgency Urgency) {
	if i, ok := c.find(id); ok && c.slot(i).State != Foreign && c.slot(i).State != Gone {
		s := c.slot(i)
		c.setUrgency(s, max(s.urgency, urgency))
		if urgency >= Moved {
			c.lastMove = now
		}
		c.reschedule(s, c.checkpointAt(now, s))
	}
}

// Leaving returns the number of leases that a handover waits for: to be checkpointed, or revoked if they have run out.
func (c *Clocks) Leaving() int { return c.leaving }

func (c *Clocks) setUrgency(s *slot, urgency Urgency) {
	if s.urgency == Leaving {
		c.leaving--
	}
	if s.urgency = urgency; urgency == Leaving {
		c.leaving++
	}
}

// reschedule sets when Due next examines a running lease.
func (c *Clocks) reschedule(s *slot, at time.Duration) {
	if s.pos >= 0 {
		s.key = min(s.Deadline, at)
		c.down(int(s.pos))
		c.up(int(s.pos))
	}
}

// checkpointAt returns when the next checkpoint of a lease is due: at most now if it is due already.
func (c *Clocks) checkpointAt(now time.Duration, s *slot) time.Duration {
	end, inTable := s.end(), seconds(s.InitialTTLS())
	switch {
	case c.every == 0 || end == never:
		return never
	case s.urgency == Leaving && end-now > inTable:
		return now // rounding does not matter: the checkpoint is capped
	case s.urgency == Leaving:
		return nextWholeSecond(now, end, handoverRoundingMax)
	case s.RemainingS > 0:
		// Checkpoint less often the longer no lease has moved. If every process dies now, the countdown loses
		// the time since the last checkpoint, which is about a quarter of that stable period at most.
		step := min(max(((now-c.lastMove)/4).Truncate(time.Second), time.Second), c.every)
		return nextWholeSecond(max(now, end-max(inTable-step, 0)), end, refreshRoundingMax)
	case s.urgency == Moved:
		return now
	case s.urgency == Restarted:
		return s.Limit
	}
	return never
}

// nextWholeSecond returns the first time from now on at which rounding up the time until end adds at most tolerance.
func nextWholeSecond(now, end, tolerance time.Duration) time.Duration {
	if fraction := (end - now) % time.Second; fraction > 0 && time.Second-fraction > tolerance {
		return now + fraction
	}
	return now
}

// considerCheckpoint queues a lease whose checkpoint is due, and sets when it is examined again. The caller restores the heap order.
func (c *Clocks) considerCheckpoint(now time.Duration, s *slot) {
	at := c.checkpointAt(now, s)
	if at <= now {
		if !s.queued {
			s.queued = true
			c.queue = append(c.queue, s.ID)
		}
		at = never // TakeCheckpoints reschedules it
	}
	s.key = min(s.Deadline, at)
}

// TakeCheckpoints calls fn for up to limit leases that Due queued and whose checkpoint is still due, with the
// remaining time in seconds. It sets Recording on each, to mark that a checkpoint may be in flight.
func (c *Clocks) TakeCheckpoints(now time.Duration, limit int, fn func(id, remainingS int64)) {
	for limit > 0 && len(c.queue) > 0 {
		i, ok := c.find(c.queue[0])
		c.queue = c.queue[1:]
		if !ok || !c.slot(i).queued {
			continue
		}
		s := c.slot(i)
		if s.queued = false; !s.State.runs() {
			continue
		}
		if at := c.checkpointAt(now, s); at > now {
			c.reschedule(s, at)
			continue
		}
		// Rounded up: a checkpoint may be too long, never too short. 0 would clear it.
		remainingS := min(max(int64((s.end()-now-1)/time.Second)+1, 1), s.TTLS)
		if s.RemainingS == 0 || remainingS < s.RemainingS {
			s.Recording = true
			fn(s.ID, remainingS)
			limit--
		} else {
			c.setUrgency(s, min(s.urgency, Moved))
		}
		c.reschedule(s, now+c.Timing.Of(checkpointRetry))
	}
	if len(c.queue) == 0 {
		c.queue = nil
	}
}

// Checkpoint applies a committed change of a lease's checkpoint; remainingS 0 clears it. It resets Recording,
// because no checkpoint of the lease that was proposed earlier can be committed any more. The lease runs out
// by limit unless the checkpoint is cleared; the earliest limit since the last clearing is kept, so that
// rounding does not accumulate.
func (c *Clocks) Checkpoint(now time.Duration, id, remainingS int64, limit time.Duration) {
	i, ok := c.find(id)
	if !ok {
		return
	}
	s := c.slot(i)
	if s.RemainingS > 0 {
		limit = min(limit, s.Limit)
	}
	if s.State.runs() {
		limit = min(limit, s.Deadline)
	}
	s.RemainingS, s.Limit, s.Recording = remainingS, limit, false
	if remainingS == 0 {
		c.reschedule(s, now+c.Timing.Of(checkpointRetry)) // let the waiting keepalive renew before the next checkpoint
		return
	}
	c.setUrgency(s, min(s.urgency, Moved))
	c.reschedule(s, c.checkpointAt(now, s))
}

// SetLimit replaces the time at which the checkpointed TTL of a lease runs out. It ignores a lease without one.
func (c *Clocks) SetLimit(id int64, limit time.Duration) {
	if i, ok := c.find(id); ok && c.slot(i).RemainingS > 0 {
		c.slot(i).Limit = limit
	}
}

// Recorded notes that no checkpoint proposed so far can be committed any more.
func (c *Clocks) Recorded() {
	for i := range int32(c.slots.len) {
		c.slot(i).Recording = false
	}
}
