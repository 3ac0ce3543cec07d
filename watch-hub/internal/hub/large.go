package hub

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// The size of a previous value is unknown until it arrives, so steps are planned from the sizes of
// earlier values. A delivery that grows far beyond the estimate is dropped, and its registrations
// retry with a higher estimate.

// share holds a group's matches in one step and the estimated size of a fetched previous value.
type share struct {
	group      *match.Group
	revisions  []*feedv1.Revision
	valueBytes int
}

// plan matches the changes in i for scan p, and shortens the step until each group's previous values are
// expected to fit into HeldBytes/2. It returns the matches and the last revision of the step.
func (v *previousValues) plan(p *catchUpScan, i window.Interval) (shares []share, to int64) {
	to = i.To
	p.index.Match(i.Revisions, func(g *match.Group, wanted []*feedv1.Revision) {
		s := share{group: g, revisions: wanted}
		if g.Spec().PreviousKV {
			covered := i.To
			g.Streams(func(id uint64, ids []uint64) {
				if st := v.streams[id]; st != nil {
					for _, id := range ids {
						r := st.regs[id]
						covered, s.valueBytes = min(covered, r.covered), max(s.valueBytes, r.valueBytes)
					}
				}
			})
			_, s.revisions = split(wanted, covered)
			to = v.fit(s, to)
		}
		shares = append(shares, s)
	})
	for n := range shares {
		shares[n].revisions, _ = split(shares[n].revisions, to)
	}
	return slices.DeleteFunc(shares, func(s share) bool { return len(s.revisions) == 0 }), to
}

// fit returns the highest revision, at most to, up to which the previous values of s are expected to fit into
// HeldBytes/2. The first revision is always included.
func (v *previousValues) fit(s share, to int64) int64 {
	bytes := 0
	for n, r := range s.revisions {
		if r.GetRevision() > to || len(s.revisions) == 1 {
			break
		}
		for _, e := range r.GetEvents() {
			bytes += v.expected(e, s.valueBytes)
			if bytes > v.limits.HeldBytes/2 {
				return min(to, s.revisions[max(n, 1)].GetRevision()-1)
			}
		}
	}
	return to
}

// expected returns the estimated number of bytes that its previous value will add to e.
func (v *previousValues) expected(e *feedv1.Event, valueBytes int) int {
	if !lacksPrevious(e) {
		return 0
	}
	if value, ok := v.window.ValueAt(string(e.GetKey()), e.GetPreviousModRevision()); ok {
		return len(value)
	}
	return valueBytes
}

// split returns the revisions up to and including at, and those after it.
func split(revisions []*feedv1.Revision, at int64) (upTo, after []*feedv1.Revision) {
	n := len(revisions)
	for n > 0 && revisions[n-1].GetRevision() > at {
		n--
	}
	return revisions[:n], revisions[n:]
}

// excessMax returns the per-stream limit for previous values beyond the estimates.
func (l *Limits) excessMax() int { return 2 * l.HeldBytes }

// grow charges the growth of a held delivery to its stream and reports whether the stream is within
// its limit. A revision cannot be split, so one single-revision delivery at a time is exempt.
func (d *delivery) grow(excessMax int) bool {
	st, more := d.stream, d.size()-d.held-d.excess
	if more <= 0 || st.whole == d {
		return true
	}
	d.excess += more
	st.excess += more
	if st.excess <= excessMax {
		return true
	}
	if st.whole != nil || len(d.payload.revisions) > 1 {
		return false
	}
	d.uncount()
	st.whole = d
	return true
}

// uncount releases the bytes charged by grow.
func (d *delivery) uncount() {
	d.stream.excess -= d.excess
	d.excess = 0
	if d.stream.whole == d {
		d.stream.whole = nil
	}
}

// drop abandons a held delivery that has exceeded its stream's limit.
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
	d.ids, d.payload = nil, &payload{} // d stays in stream.held but no longer delays later deliveries
}

// learn updates the value size estimates of the registrations in a catch-up delivery. After a drop
// the estimate at least doubles, up to heldBytes, so repeated drops lead to steps of one revision.
func (d *delivery) learn(heldBytes int) {
	st, seen := d.stream, d.payload.valueBytes()
	for _, id := range d.ids {
		switch r := st.regs[id]; {
		case r == nil:
		case d.dropped:
			r.valueBytes = max(seen, min(2*r.valueBytes+1, heldBytes))
		default:
			r.valueBytes = max(seen, r.valueBytes/2)
		}
	}
	if st.large == d.spec.Range {
		st.largeBytes = seen
	}
}

// LimitRevisions lowers Limits.DeliveryBytes for an open stream's deliveries of one revision. Those cannot be
// split, so nothing else limits their memory.
func (c *Core) LimitRevisions(stream uint64, bytes int) { c.streams[stream].revisionBytesMax = bytes }

// bytesMax returns the largest size that the delivery may have, given the limit for all deliveries.
func (d *delivery) bytesMax(limit int) int {
	if own := d.stream.revisionBytesMax; own > 0 && len(d.payload.revisions) == 1 {
		return min(own, limit)
	}
	return limit
}
