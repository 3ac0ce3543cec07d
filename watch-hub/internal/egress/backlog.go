package egress

import (
	"slices"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// backlog holds the entries of the registrations that are behind, which the queue's other entries overtake. A
// registration is behind from its first entry here until its last one is taken. Meanwhile its live deliveries and its
// end notice also wait here, and its join notice is postponed, so no watermark applies to it too early.
type backlog struct {
	// partBytes limits the entries in one response. A revision is never split, so it may exceed the limit.
	partBytes int
	entries   []backlogEntry
	bytes     int
	behind    map[uint64]behind // by registration ID
}

// backlogEntry is a delivery or an end notice.
type backlogEntry struct {
	entry
	ids []uint64
	// after is the number of the queue's other entries that precede this one, including those already taken.
	after uint64
}

// behind is the state of a registration that has entries in the backlog.
type behind struct {
	entries int
	// joined is true if its join notice is postponed. The receiver then has at least revision from.
	joined bool
	from   int64
}

func (b *backlog) has(id uint64) bool {
	_, ok := b.behind[id]
	return ok
}

// separate returns the ids that are behind, and the others.
func (b *backlog) separate(ids []uint64) (late, others []uint64) {
	if len(b.behind) == 0 || !slices.ContainsFunc(ids, b.has) {
		return nil, ids
	}
	for _, id := range ids {
		if b.has(id) {
			late = append(late, id)
		} else {
			others = append(others, id)
		}
	}
	return late, others
}

// deliver adds d for the registrations ids, in parts of about partBytes. The size of the whole is bytes.
func (b *backlog) deliver(d *watchv1.Delivery, ids []uint64, bytes int, after uint64) {
	from := d.GetFrom()
	for _, id := range ids {
		if r := b.behind[id]; r.joined {
			from = min(from, r.from)
		}
	}
	add := func(part *watchv1.Delivery, bytes int) {
		part.From, part.Registrations = from, ids
		b.add(backlogEntry{entry{delivery: part, bytes: bytes}, ids, after})
	}
	revisions, first, size := d.GetRevisions(), 0, 0
	for n := 0; n < len(revisions) && bytes > b.partBytes; n++ {
		next := revisions[n].SizeVT()
		if n > first && size+next > b.partBytes {
			add(&watchv1.Delivery{To: revisions[n-1].GetRevision(), Revisions: slices.Clone(revisions[first:n])}, size)
			bytes, first, size = max(bytes-size, 0), n, 0
		}
		size += next
	}
	if first > 0 {
		revisions = slices.Clone(revisions[first:]) // do not retain the parts that have been sent
	}
	add(&watchv1.Delivery{To: d.GetTo(), Revisions: revisions}, bytes)
}

// end adds the end notice of a registration that is behind, and reports whether it is.
func (b *backlog) end(e *watchv1.Ended, after uint64) bool {
	r, ok := b.behind[e.GetId()]
	if ok {
		b.behind[e.GetId()] = behind{entries: r.entries}
		b.add(backlogEntry{entry{ended: e}, []uint64{e.GetId()}, after})
	}
	return ok
}

// join postpones the join notice of a registration that is behind, and reports whether it is.
func (b *backlog) join(id uint64, from int64) bool {
	r, ok := b.behind[id]
	if ok {
		b.behind[id] = behind{entries: r.entries, joined: true, from: from}
	}
	return ok
}

func (b *backlog) add(e backlogEntry) {
	if b.behind == nil {
		b.behind = map[uint64]behind{}
	}
	for _, id := range e.ids {
		r := b.behind[id]
		r.entries++
		b.behind[id] = r
	}
	b.entries = append(b.entries, e)
	b.bytes += e.bytes
}

// nextBytes returns about how many bytes the next call to take will add to a response.
func (b *backlog) nextBytes() int {
	if len(b.entries) == 0 {
		return 0
	}
	return max(b.entries[0].bytes, min(b.bytes, b.partBytes))
}

// take moves up to entriesMax entries to response, with the join notices that waited for them. taken is the number
// of the queue's other entries that have been taken; the backlog overtakes none of those.
func (b *backlog) take(response *watchv1.HubResponse, entriesMax int, taken uint64) {
	n, bytes := 0, 0
	for ; n < len(b.entries) && n < entriesMax; n++ {
		e := &b.entries[n]
		if e.after > taken || bytes > 0 && bytes+e.bytes > b.partBytes {
			break
		}
		bytes += e.bytes
		put(response, &e.entry, 0)
		for _, id := range e.ids {
			r := b.behind[id]
			if r.entries--; r.entries > 0 {
				b.behind[id] = r
				continue
			}
			delete(b.behind, id)
			if r.joined {
				response.Joined = append(response.Joined, id)
			}
		}
	}
	clear(b.entries[:n])
	b.entries = b.entries[n:]
	b.bytes -= bytes
	if len(b.entries) == 0 {
		b.entries, b.behind = nil, nil // maps do not shrink
	}
}
