package hub

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// How large a previous value is shows only when it has come. So a step is planned by the size of those that came before, and a delivery
// is dropped if it grows far beyond the plan: its registrations try again with what they have learned.

// share is what a group wants of a step, and how large it expects a value to be that is looked up.
type share struct {
	group      *match.Group
	revisions  []*feedv1.Revision
	valueBytes int
}

// plan matches an interval for a pass, as far as the previous values of each group fit into a step, and says how far that is.
func (c *Core) plan(p *pass, i window.Interval) (shares []share, to int64) {
	to = i.To
	p.index.Match(i.Revisions, func(g *match.Group, wanted []*feedv1.Revision) {
		s := share{group: g, revisions: wanted}
		if g.Spec().PreviousKV {
			covered := i.To
			g.Streams(func(id uint64, ids []uint64) {
				if st := c.streams[id]; st != nil {
					for _, id := range ids {
						r := st.regs[id]
						covered, s.valueBytes = min(covered, r.covered), max(s.valueBytes, r.valueBytes)
					}
				}
			})
			_, s.revisions = split(wanted, covered)
			to = c.fit(s, to)
		}
		shares = append(shares, s)
	})
	for n := range shares {
		shares[n].revisions, _ = split(shares[n].revisions, to)
	}
	return slices.DeleteFunc(shares, func(s share) bool { return len(s.revisions) == 0 }), to
}

// fit lowers the end of a step to where the previous values of a share would be too much. Its first revision always fits.
func (c *Core) fit(s share, to int64) int64 {
	bytes := 0
	for n, r := range s.revisions {
		if r.GetRevision() > to || len(s.revisions) == 1 {
			break
		}
		for _, e := range r.GetEvents() {
			bytes += c.expected(e, s.valueBytes)
			if bytes > c.limits.HeldBytes/2 {
				return min(to, s.revisions[max(n, 1)].GetRevision()-1)
			}
		}
	}
	return to
}

// expected is what its previous value will add to an event.
func (c *Core) expected(e *feedv1.Event, valueBytes int) int {
	if !lacksPrevious(e) {
		return 0
	}
	if value, ok := c.window.ValueAt(string(e.GetKey()), e.GetPreviousModRevision()); ok {
		return len(value)
	}
	return valueBytes
}

// split gives the revisions up to a position, and those after it.
func split(revisions []*feedv1.Revision, at int64) (upTo, after []*feedv1.Revision) {
	n := len(revisions)
	for n > 0 && revisions[n-1].GetRevision() > at {
		n--
	}
	return revisions[:n], revisions[n:]
}

// excessMax bounds the previous values that nobody has planned for.
func (c *Core) excessMax() int { return 2 * c.limits.HeldBytes }

// grow counts what a held delivery has become, and tells whether its stream has room for it. As a revision cannot be cut, one delivery of
// a single revision at a time is not counted.
func (c *Core) grow(d *delivery) bool {
	st, more := d.stream, d.size()-d.held-d.excess
	if more <= 0 || st.whole == d {
		return true
	}
	d.excess += more
	st.excess += more
	if st.excess <= c.excessMax() {
		return true
	}
	if st.whole != nil || len(d.payload.revisions) > 1 {
		return false
	}
	d.uncount()
	st.whole = d
	return true
}

// uncount takes back what grow has counted.
func (d *delivery) uncount() {
	d.stream.excess -= d.excess
	d.excess = 0
	if d.stream.whole == d {
		d.stream.whole = nil
	}
}

// drop gives up a held delivery that has outgrown the room of its stream.
func (c *Core) drop(d *delivery) {
	c.dropped++
	d.dropped = true
	d.stream.large, d.stream.largeBytes = d.spec.Range, d.payload.valueBytes()
	if !d.live {
		c.resume(d)
		return
	}
	d.uncount()
	c.giveUp(refusal{d.stream, d.ids, 0})
	d.ids, d.payload = nil, &payload{} // it keeps its place among the held, and waits for nothing
}

// learn tells the registrations of a past delivery what to expect of the next values. After a drop it is at least twice as much, so that
// they come down to steps of one revision if nothing else helps.
func (c *Core) learn(d *delivery) {
	st, seen := d.stream, d.payload.valueBytes()
	for _, id := range d.ids {
		switch r := st.regs[id]; {
		case r == nil:
		case d.dropped:
			r.valueBytes = max(seen, min(2*r.valueBytes+1, c.limits.HeldBytes))
		default:
			r.valueBytes = max(seen, r.valueBytes/2)
		}
	}
	if st.large == d.spec.Range {
		st.largeBytes = seen
	}
}
