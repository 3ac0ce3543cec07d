package decider

import (
	"errors"
	"slices"
	"time"
)

const (
	// stopsMax bounds the stops at a time.
	stopsMax = 1 << 16
	// StoppedFor is how long a stop holds at least of whose revoke nothing more is heard.
	StoppedFor = 10 * time.Second
)

// ErrStops says that too many leases are being revoked.
var ErrStops = errors.New("decider: too many leases are being revoked")

// stop is a client's revoke that may be under way.
type stop struct {
	ticket uint64
	// granted tells the lease that was meant from a later one of its id.
	granted uint64
	// until is how long it holds if nothing more is heard; over is when its proxy said that it came to nothing, 0 if it did not.
	until, over time.Duration
}

// due tells whether a read that began at a time may end the stop.
func (s stop) due(began time.Duration) bool {
	return s.over > 0 && s.over <= began || s.until <= began
}

// Stop makes a lease refuse keepalives until the revoke of the ticket is known to have happened or to have come to nothing, if
// the verdict is Known. Wait also says that another may still acknowledge its keepalives. Each revoke has a stop of its own, which counts until
// its own end, or that of the lease: a revoke is of one lease, and spares a later one of the id. If nothing more is heard of it, it counts for
// as long as the revoke may succeed, and for StoppedFor at least. The error is ErrStops.
func (c *Core) Stop(now time.Duration, id int64, ticket uint64, revoke time.Duration) (Verdict, error) {
	lease, verdict := c.judge(now, id)
	switch {
	case verdict != Known:
		return verdict, nil
	case c.Epoch() > 1 && now < c.history.Settled(id):
		return Wait, nil // a former owner may go on to acknowledge; under the first view there is none
	}
	stops, until := c.stops[id], now+max(revoke, StoppedFor)
	if i := slices.IndexFunc(stops, func(s stop) bool { return s.ticket == ticket }); i >= 0 {
		stops[i].until = until
		return Known, nil
	}
	if c.stopping >= stopsMax {
		return Wait, ErrStops
	}
	c.stopping++
	c.stops[id] = append(stops, stop{ticket: ticket, granted: lease.Granted, until: until})
	c.clocks.Stop(id)
	return Known, nil
}

// Over says that the revoke of a ticket has come to nothing, and that nothing of it is under way.
func (c *Core) Over(now time.Duration, id int64, ticket uint64) {
	stops := c.stops[id]
	if i := slices.IndexFunc(stops, func(s stop) bool { return s.ticket == ticket }); i >= 0 {
		stops[i].over = now
	}
}

// Stopped lists up to limit leases with stops that a read which begins now may end.
func (c *Core) Stopped(now time.Duration, limit int) []int64 {
	var ids []int64
	for id, stops := range c.stops {
		if len(ids) < limit && slices.ContainsFunc(stops, func(s stop) bool { return s.due(now) }) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Resume ends the stops of a lease that a read may end which began at a time, and showed the tier as of a sequence. One that is
// ahead of the table changes nothing yet: the table is to tell whether the lease is there.
func (c *Core) Resume(began time.Duration, id int64, sequence uint64) {
	if sequence > c.sequence {
		return
	}
	c.keep(id, slices.DeleteFunc(slices.Clone(c.stops[id]), func(s stop) bool { return s.due(began) }))
}

// keep makes stops those of a lease; they are some of those that it has.
func (c *Core) keep(id int64, stops []stop) {
	c.stopping -= len(c.stops[id]) - len(stops)
	if len(stops) > 0 {
		c.stops[id] = stops
		return
	}
	delete(c.stops, id)
	c.clocks.Resume(id)
}

// loadedStops ends the stops of leases that a table shows to be gone, whether others took their places or not.
func (c *Core) loadedStops() {
	for id, stops := range c.stops {
		if lease, ok := c.clocks.Get(id); !ok || lease.Granted != stops[0].granted {
			c.keep(id, nil)
		}
	}
}

// stopAgain holds a lease whose clock starts or goes on while stops of it hold.
func (c *Core) stopAgain(id int64) {
	if len(c.stops[id]) > 0 {
		c.clocks.Stop(id)
	}
}
