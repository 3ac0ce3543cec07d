package revtime

import (
	"sort"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// View answers questions about a Map at one moment.
type View struct {
	hourly, older []span
	newest        span
	now           Stamp
}

// NowMs returns the reader's wall clock in Unix milliseconds.
func (v View) NowMs() int64 { return v.now.UnixMs }

func (v View) len() int {
	if v.newest == (span{}) {
		return 0
	}
	return len(v.hourly) + len(v.older) + 1
}

func (v View) span(i int) span {
	switch {
	case i < len(v.hourly):
		return v.hourly[i]
	case i < len(v.hourly)+len(v.older):
		return v.older[i-len(v.hourly)]
	}
	return v.newest
}

// doubt returns by how much the span's times may be too late (a negative number) and too early.
func (v View) doubt(s span) (earlierMs, laterMs int64) {
	if jumped := v.now.JumpsMs - s.jumpsMs; jumped < -jumpMinMs || jumped > jumpMinMs {
		return min(jumped, 0), max(jumped, 0)
	}
	return 0, 0
}

// TimeOf returns when a revision was written.
func (v View) TimeOf(revision int64) *historyv1.Time {
	i := sort.Search(v.len(), func(i int) bool { return v.span(i).last >= revision })
	if i < v.len() && v.span(i).first <= revision && !v.span(i).bound {
		s := v.span(i)
		t := &historyv1.Time{UnixMs: s.firstMs}
		if revision == s.last {
			t.UnixMs = s.lastMs
		}
		if earlier, later := v.doubt(s); earlier != later {
			t.Uncertain, t.EarliestUnixMs, t.LatestUnixMs = true, s.firstMs+earlier, s.lastMs+later
		}
		return t
	}
	t := &historyv1.Time{Uncertain: true}
	if i > 0 {
		earlier, _ := v.doubt(v.span(i - 1))
		t.EarliestUnixMs = v.span(i-1).lastMs + earlier
	}
	if i < v.len() {
		_, later := v.doubt(v.span(i))
		t.LatestUnixMs = v.span(i).firstMs + later
	}
	return t
}

// RevisionAt returns the lowest and the highest revision that the store may have had at a time. head is its current
// revision. The result is certain if the two are equal or were written within one second by a clock that has not
// jumped since.
func (v View) RevisionAt(unixMs, head int64) (lowest, highest int64, certain bool) {
	if unixMs >= v.now.UnixMs {
		return head, head, true
	}
	lowest, highest = emptyRevision, head
	var within span // a span without doubt that has revisions on both sides of the time
	for i := range v.len() {
		s := v.span(i)
		earlier, later := v.doubt(s)
		switch {
		case s.lastMs+later <= unixMs:
			lowest = s.last
		case s.firstMs+later <= unixMs:
			lowest = s.first
		}
		switch {
		case s.bound:
		case s.firstMs+earlier > unixMs:
			highest = min(highest, s.first-1)
		case s.lastMs+earlier > unixMs:
			highest = min(highest, s.last-1)
			if earlier == later {
				within = s
			}
		}
	}
	lowest = min(lowest, head) // the Map can be ahead of the reader's state
	if lowest > highest {      // the clock went back by less than a jump
		return highest, lowest, false
	}
	return lowest, highest, lowest == highest || within.first <= lowest && highest <= within.last
}
