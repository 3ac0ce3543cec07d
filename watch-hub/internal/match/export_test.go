package match

// Empty reports whether no group is left.
func (x *Index) Empty() bool { return len(x.keys) == 0 && x.ranges.root == nil }

// Kept is how many events of earlier revisions the index has room for.
func (x *Index) Kept() (events int) {
	for _, m := range x.scratch.matches[:cap(x.scratch.matches)] {
		events += cap(m.events)
	}
	return events
}
