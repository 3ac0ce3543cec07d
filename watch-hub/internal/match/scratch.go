package match

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// scratch holds the intermediate results of Match. It is separate from Group because there may be
// millions of groups and few of them match at a time.
type scratch struct {
	matches []matched
	// touched lists the indexes of the matches that have an event in the current revision.
	touched []int32
}

// matched holds the results for one group.
type matched struct {
	group     *Group
	revisions []*feedv1.Revision
	events    []*feedv1.Event // in the current revision
}

// take adds e to the results of g and of each group linked to it, subject to their filters.
func (s *scratch) take(g *Group, e *feedv1.Event) {
	for ; g != nil; g = g.next() {
		if e.GetDeleted() && g.noDelete || !e.GetDeleted() && g.noPut {
			continue
		}
		if g.match == 0 {
			s.matches = slices.Grow(s.matches, 1)[:len(s.matches)+1] // reuse the slot's events array
			g.match = int32(len(s.matches))
			s.matches[g.match-1].group = g
		}
		m := &s.matches[g.match-1]
		if len(m.events) == 0 {
			s.touched = append(s.touched, g.match-1)
		}
		m.events = append(m.events, e)
	}
}

// finish completes revision r. A group that matched all of its events shares r without a copy.
func (s *scratch) finish(r *feedv1.Revision) {
	for _, i := range s.touched {
		m := &s.matches[i]
		wanted := r
		if len(m.events) < len(r.GetEvents()) {
			wanted = &feedv1.Revision{
				Revision: r.GetRevision(), Events: slices.Clone(m.events),
				SpanContext: r.GetSpanContext(), AppliedUnixNs: r.GetAppliedUnixNs(),
			}
		}
		m.revisions = append(m.revisions, wanted)
		clear(m.events)
		if m.events = m.events[:0]; cap(m.events) > keptMax {
			m.events = nil
		}
	}
	s.touched = s.touched[:0]
}

// keptMax limits the number of matches, and of events per match, whose memory is kept for reuse.
const keptMax = 1 << 10

// yield passes each result to the callback and resets s.
func (s *scratch) yield(yield func(g *Group, wanted []*feedv1.Revision)) {
	for i := range s.matches {
		m := &s.matches[i]
		g, wanted := m.group, m.revisions
		m.group, m.revisions, g.match = nil, nil, 0
		yield(g, wanted)
	}
	s.matches = s.matches[:0]
	if cap(s.matches) > keptMax {
		*s = scratch{}
	}
}
