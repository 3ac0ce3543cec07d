package match

import (
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Index holds registrations and matches changes against them. Create one with NewIndex.
type Index struct {
	keys    map[string]*Group // single-key groups
	ranges  tree
	count   int
	scratch scratch
}

// NewIndex returns an empty Index.
func NewIndex() *Index { return &Index{keys: map[string]*Group{}} }

// Len returns the number of registrations.
func (x *Index) Len() int { return x.count }

// Add adds a registration, unless it is already present, and returns its group.
func (x *Index) Add(spec Spec, stream, id uint64) *Group {
	if g := x.group(spec); g != nil {
		if g.add(stream, id) {
			x.count++
		}
		return g
	}
	g := newGroup(spec, stream, id)
	if spec.Single() {
		g.link(x.keys[spec.Key])
		x.keys[spec.Key] = g
	} else {
		x.ranges.insert(g)
	}
	x.count++
	return g
}

// Remove removes a registration if it is present.
func (x *Index) Remove(spec Spec, stream, id uint64) {
	g := x.group(spec)
	if g == nil || !g.remove(stream, id) {
		return
	}
	x.count--
	if !g.empty() {
		return
	}
	if !spec.Single() {
		x.ranges.remove(g)
		return
	}
	if rest := x.keys[spec.Key].without(g); rest != nil {
		x.keys[spec.Key] = rest
	} else {
		delete(x.keys, spec.Key)
	}
}

// group returns the group for spec, or nil if there is none.
func (x *Index) group(spec Spec) *Group {
	g := x.keys[spec.Key]
	if !spec.Single() {
		g = x.ranges.find(spec.Range)
	}
	for g != nil && g.Spec() != spec {
		g = g.next()
	}
	return g
}

// Match calls yield once for each group that matches an event in revisions, passing the matching
// events by revision. A revision whose events all match is shared with the input and must not be
// modified.
func (x *Index) Match(revisions []*feedv1.Revision, yield func(g *Group, wanted []*feedv1.Revision)) {
	if x.count == 0 {
		return
	}
	for _, r := range revisions {
		for _, e := range r.GetEvents() {
			x.scratch.take(x.keys[string(e.GetKey())], e)
			if x.ranges.root != nil {
				x.ranges.root.stab(string(e.GetKey()), e, &x.scratch)
			}
		}
		x.scratch.finish(r)
	}
	x.scratch.yield(yield)
}
