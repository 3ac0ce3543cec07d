package history

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"
)

// sighting is the moment at which a client was shown a revision.
type sighting struct {
	at       time.Duration
	revision int64
	by       string
}

// checkShown reports linearizable operations that lack a revision that any client had been shown before their call:
// in an event, a progress notification or any response, even that of a serializable read. A follower can show a write
// before the leader has acknowledged it.
func checkShown(ops []Op, watches []*Watch) []Violation {
	f := &findings{check: "shown"}
	shown := firstSightings(ops, watches)
	for i := range ops {
		op := &ops[i]
		if op.Outcome != Done || op.Request.Serializable {
			continue
		}
		earlier := sort.Search(len(shown), func(i int) bool { return shown[i].at >= op.Call })
		if earlier == 0 {
			continue
		}
		if s := shown[earlier-1]; op.Response.Revision < s.revision {
			f.add("%v came after %s had been shown revision %d at %v", op, s.by, s.revision, s.at)
		}
	}
	return f.all
}

// firstSightings returns, in the order of time, the sightings of a higher revision than all before.
func firstSightings(ops []Op, watches []*Watch) (first []sighting) {
	var all []sighting
	for _, op := range ops {
		if op.Outcome == Done {
			all = append(all, sighting{op.Return, op.Response.Revision, op.Client})
		}
	}
	for _, w := range watches {
		by := fmt.Sprintf("the watch %q", w.Name)
		for _, d := range w.Deliveries() {
			all = append(all, sighting{d.At, d.Revision, by})
		}
	}
	slices.SortFunc(all, func(a, b sighting) int { return cmp.Compare(a.at, b.at) })
	for _, s := range all {
		if len(first) == 0 || s.revision > first[len(first)-1].revision {
			first = append(first, s)
		}
	}
	return first
}
