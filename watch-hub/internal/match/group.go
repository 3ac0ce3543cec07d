package match

import "slices"

// Group holds all registrations with the same Spec. It is kept small because there may be millions
// of groups with one registration each.
type Group struct {
	Range
	noPut, noDelete, previousKV bool
	// match is the group's 1-based index in scratch.matches, or 0 if it is not there.
	match int32
	// stream and id identify the group's only registration while more() is nil. They never change,
	// because Streams may have exposed id.
	stream uint64
	id     [1]uint64
	rest   *rest // nil until needed
}

// rest holds the fields that few groups need.
type rest struct {
	// next links the groups with the same range but different options, at most eight in all.
	next *Group
	// more lists all of the group's registrations, by stream.
	more *members
}

func newGroup(spec Spec, stream, id uint64) *Group {
	return &Group{
		Range: spec.Range, noPut: spec.NoPut, noDelete: spec.NoDelete, previousKV: spec.PreviousKV, stream: stream, id: [1]uint64{id},
	}
}

func (g *Group) next() *Group {
	if g.rest == nil {
		return nil
	}
	return g.rest.next
}

func (g *Group) more() *members {
	if g.rest == nil {
		return nil
	}
	return g.rest.more
}

// link sets the next group with the same range, which may be nil.
func (g *Group) link(next *Group) {
	if next != nil || g.rest != nil {
		g.changed().next = next
	}
}

// changed returns g.rest for modification, allocating it if necessary.
func (g *Group) changed() *rest {
	if g.rest == nil {
		g.rest = &rest{}
	}
	return g.rest
}

// members holds a group's registrations on one stream.
type members struct {
	stream uint64
	// Once Streams has exposed ids, it may be appended to but not modified in place.
	ids []uint64
	// at maps an ID to its index in ids. It is nil until len(ids) first exceeds fewMax.
	at map[uint64]int
	// next holds the registrations of another stream.
	next   *members
	shared bool // Streams has exposed ids
}

// fewMax is the maximum number of IDs that are searched linearly.
const fewMax = 8

// position returns the index of id in m.ids, or -1 if it is absent.
func (m *members) position(id uint64) int {
	if m.at == nil {
		return slices.Index(m.ids, id)
	}
	if i, ok := m.at[id]; ok {
		return i
	}
	return -1
}

func (m *members) append(id uint64) {
	m.ids = append(m.ids, id)
	switch {
	case m.at != nil:
		m.at[id] = len(m.ids) - 1
	case len(m.ids) > fewMax:
		m.at = make(map[uint64]int, len(m.ids))
		for i, id := range m.ids {
			m.at[id] = i
		}
	}
}

// drop removes the ID at index i by moving the last ID into its place.
func (m *members) drop(i int) {
	if m.shared {
		m.ids, m.shared = slices.Clone(m.ids), false
	}
	last := len(m.ids) - 1
	if m.at != nil {
		delete(m.at, m.ids[i])
		if i != last {
			m.at[m.ids[last]] = i
		}
	}
	m.ids[i] = m.ids[last]
	m.ids = m.ids[:last]
}

// Spec returns the Spec shared by the group's registrations.
func (g *Group) Spec() Spec {
	return Spec{Range: g.Range, NoPut: g.noPut, NoDelete: g.noDelete, PreviousKV: g.previousKV}
}

// Streams calls yield for each stream that has registrations in the group, in unspecified order.
// The ids slice is never modified afterwards.
func (g *Group) Streams(yield func(stream uint64, ids []uint64)) {
	if g.more() == nil {
		yield(g.stream, g.id[:])
		return
	}
	for m := g.more(); m != nil; m = m.next {
		m.shared = true
		yield(m.stream, m.ids)
	}
}

func (g *Group) empty() bool {
	more := g.more()
	return more != nil && len(more.ids) == 0
}

// without removes gone from the list that starts at g and returns the new head.
func (g *Group) without(gone *Group) *Group {
	if g == gone {
		return g.next()
	}
	before := g
	for before.next() != gone {
		before = before.next()
	}
	before.link(gone.next())
	return g
}

func (g *Group) add(stream, id uint64) bool {
	if g.more() == nil {
		if g.stream == stream && g.id[0] == id {
			return false
		}
		g.changed().more = &members{stream: g.stream, ids: []uint64{g.id[0]}}
	}
	m := g.more()
	for m.stream != stream && m.next != nil {
		m = m.next
	}
	if m.stream != stream {
		m.next = &members{stream: stream}
		m = m.next
	}
	if m.position(id) >= 0 {
		return false
	}
	m.append(id)
	return true
}

// remove removes a registration and reports whether it was present. A group that becomes empty must
// not be reused.
func (g *Group) remove(stream, id uint64) bool {
	if g.more() == nil {
		if g.stream != stream || g.id[0] != id {
			return false
		}
		g.changed().more = &members{}
		return true
	}
	var before *members
	m := g.more()
	for m.stream != stream {
		if m.next == nil {
			return false
		}
		before, m = m, m.next
	}
	i := m.position(id)
	switch {
	case i < 0:
		return false
	case len(m.ids) > 1:
		m.drop(i)
	case before != nil:
		before.next = m.next
	case m.next != nil:
		g.rest.more = m.next
	default:
		g.rest.more = &members{}
	}
	return true
}
