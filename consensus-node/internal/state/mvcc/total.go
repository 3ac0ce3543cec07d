package mvcc

// totalPutsMax limits the Puts of a Total.
const totalPutsMax = 10_000

// Total describes what a group of main revisions did to a range of keys. Its Revision is the newest
// of Revisions, and its Puts are only a sample if there are very many.
type Total struct {
	Summary
	// Revisions are those of the group that changed a key of the range.
	Revisions map[int64]struct{}
}

// Totals sums up the changes of a range from a revision on, by group. groupOf returns the group of a
// revision, or 0 to leave it out. Totals reads no values, and visits each index entry once.
func (v *View) Totals(key, end []byte, from int64, groupOf func(revision int64) int64) map[int64]*Total {
	totals := map[int64]*Total{}
	from = max(from, v.compact+1)
	add := func(key string, r record) bool {
		if r.rev.Main < from {
			return false
		}
		group := groupOf(r.rev.Main)
		if group == 0 {
			return true
		}
		t := totals[group]
		if t == nil {
			t = &Total{Prefix: key, Revisions: map[int64]struct{}{}}
			totals[group] = t
		}
		t.add(key, r)
		t.Puts = t.Puts[:min(len(t.Puts), totalPutsMax)]
		t.Revision = max(t.Revision, r.rev.Main)
		t.Revisions[r.rev.Main] = struct{}{}
		return true
	}
	v.eachChange(span{key, end}, v.rev, add)
	return totals
}
