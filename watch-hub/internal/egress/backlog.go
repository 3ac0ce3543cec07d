package egress

import (
	"container/heap"
	"math"
	"slices"
	"sort"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// backlog holds the entries of the registrations that are behind. A registration is behind from its first catch-up
// delivery until its last entry here is taken. Meanwhile its live deliveries and its end notice also wait here, and
// its join notice is postponed, so no watermark applies to it too early.
//
// The registrations get equal shares of the link, by self-clocked fair queueing. An entry's turn is the turn of its
// registrations' previous entry, or the current turn if there is none, plus its size. The lowest turn is taken first.
type backlog struct {
	// partBytes is about how much one response carries. A revision is never split, so it may be more.
	partBytes int
	entries   backlogEntries
	bytes     int
	turn      int64             // of the last entry taken
	behind    map[uint64]behind // by registration ID
	// growth is by how many bytes entries of grown registrations have recently been added faster than they were taken.
	// A shared entry counts once. outgrown does not measure those entries until growth exceeds allowed plus partBytes.
	growth, allowed int
}

// backlogEntry is a delivery or an end notice for the registrations ids.
type backlogEntry struct {
	entry
	ids  []uint64
	turn int64
}

// behind is the state of a registration that has entries in the backlog.
type behind struct {
	turn int64 // of its last entry
	// joined is true if its join notice is postponed. The receiver then has at least revision from.
	joined bool
	from   int64
	// ended is true if its last entry is an end notice.
	ended bool
	// bytes is the size of its entries, and bytesAtJoin what it was when the registration joined.
	bytes, bytesAtJoin int
}

func (b *backlog) has(id uint64) bool {
	_, ok := b.behind[id]
	return ok
}

// far reports whether the registration has more than one response's worth of entries.
func (b *backlog) far(id uint64) bool { return b.behind[id].turn-b.turn > int64(b.partBytes) }

// grown reports whether the registration has more in the backlog than when it joined.
func (b *backlog) grown(id uint64) bool {
	r := b.behind[id]
	return r.joined && r.bytes > r.bytesAtJoin
}

// outgrown reports whether the entries of the grown registrations have together grown by half. Their share of the link
// then cannot carry their live deliveries, perhaps because those are sent twice, so they would never leave. If the queue
// is nearly full, any growth beyond partBytes is too much.
func (b *backlog) outgrown(nearlyFull bool) bool {
	if nearlyFull {
		b.allowed = 0
	}
	if b.growth <= b.allowed+b.partBytes {
		return false
	}
	bytes, gained := 0, 0
	for _, e := range b.entries {
		if slices.ContainsFunc(e.ids, b.grown) {
			bytes += e.bytes
		}
	}
	for id, r := range b.behind {
		if b.grown(id) {
			gained += r.bytes - r.bytesAtJoin
		}
	}
	b.growth = min(b.growth, gained, bytes) // forget the registrations that have ended
	if !nearlyFull {
		b.allowed = min((bytes-b.growth)/2, b.growth) // the entries change, so measure again after partBytes more
	}
	return b.growth > b.allowed+b.partBytes
}

// leaving returns the registrations to release, which are the grown ones. An entry that they share with others must be
// copied. If the copies exceed roomBytes, all that share an entry leave too, unless they await more catch-up deliveries.
func (b *backlog) leaving(roomBytes int) map[uint64]bool {
	stays := func(id uint64) bool { return !b.grown(id) }
	for _, e := range b.entries {
		if slices.ContainsFunc(e.ids, b.grown) && slices.ContainsFunc(e.ids, stays) {
			roomBytes -= e.bytes
		}
	}
	ids := map[uint64]bool{}
	for _, e := range b.entries {
		for _, id := range e.ids {
			if r := b.behind[id]; b.grown(id) || roomBytes < 0 && len(e.ids) > 1 && (r.joined || r.ended) {
				ids[id] = true
			}
		}
	}
	return ids
}

// release removes the leaving registrations, at once so that they still share deliveries. It returns their entries and
// their join notices, in order. At least one registration must have grown.
func (b *backlog) release(roomBytes int) (entries []entry) {
	b.growth, b.allowed = 0, 0
	released, notice := b.leaving(roomBytes), entry{from: math.MaxInt64}
	for id := range released {
		if r := b.behind[id]; r.joined {
			notice.joined, notice.from = append(notice.joined, id), min(notice.from, r.from)
		}
		delete(b.behind, id)
	}
	slices.Sort(notice.joined)
	sort.Sort(b.entries) // a sorted slice is also a heap
	for _, e := range b.entries {
		var leave, stay []uint64
		for _, id := range e.ids {
			if released[id] {
				leave = append(leave, id)
			} else {
				stay = append(stay, id)
			}
		}
		if d := e.delivery; len(stay) == 0 {
			entries, b.bytes = append(entries, e.entry), b.bytes-e.bytes
		} else if len(leave) > 0 {
			own := &watchv1.Delivery{From: d.GetFrom(), To: d.GetTo(), Registrations: leave, Revisions: d.GetRevisions()}
			entries, d.Registrations = append(entries, entry{delivery: own, bytes: e.bytes}), stay
		}
		e.ids = stay
	}
	b.entries = slices.DeleteFunc(b.entries, func(e *backlogEntry) bool { return len(e.ids) == 0 })
	return append(entries, notice)
}

// divert adds the live delivery d for those of its registrations that are behind, and returns the others.
func (b *backlog) divert(d *watchv1.Delivery, bytes int) (others []uint64) {
	// An entry waits for the last of its registrations, so those that are almost done get their own.
	var near, far []uint64
	for _, id := range d.GetRegistrations() {
		switch {
		case b.far(id):
			far = append(far, id)
		case b.has(id):
			near = append(near, id)
		default:
			others = append(others, id)
		}
	}
	b.deliver(d, near, bytes)
	b.deliver(d, far, bytes)
	return others
}

// deliver adds d for the registrations ids, in parts of about partBytes. The size of the whole is bytes.
func (b *backlog) deliver(d *watchv1.Delivery, ids []uint64, bytes int) {
	if len(ids) == 0 {
		return
	}
	from := d.GetFrom()
	for _, id := range ids {
		if r := b.behind[id]; r.joined {
			from = min(from, r.from)
		}
	}
	add := func(part *watchv1.Delivery, bytes int) {
		part.From, part.Registrations = from, ids
		b.add(entry{delivery: part, bytes: bytes}, ids)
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
func (b *backlog) end(e *watchv1.Ended) bool {
	r, ok := b.behind[e.GetId()]
	if ok {
		r.joined = false
		b.behind[e.GetId()] = r
		b.add(entry{ended: e}, []uint64{e.GetId()})
	}
	return ok
}

// join postpones the join notice of a registration that is behind, and reports whether it is.
func (b *backlog) join(id uint64, from int64) bool {
	r, ok := b.behind[id]
	if ok {
		r.joined, r.from, r.bytesAtJoin = true, from, r.bytes
		b.behind[id] = r
	}
	return ok
}

func (b *backlog) add(e entry, ids []uint64) {
	if b.behind == nil {
		b.behind = map[uint64]behind{}
	}
	turn := b.turn
	for _, id := range ids {
		turn = max(turn, b.behind[id].turn)
	}
	turn += int64(max(e.bytes, 1)) // a registration's turns must differ, because they keep its entries in order
	for _, id := range ids {
		r := b.behind[id]
		r.turn, r.bytes, r.ended = turn, r.bytes+e.bytes, e.ended != nil
		b.behind[id] = r
	}
	heap.Push(&b.entries, &backlogEntry{e, ids, turn})
	b.bytes += e.bytes
	if slices.ContainsFunc(ids, b.grown) {
		b.growth += e.bytes
	}
}

// nextBytes returns about how many bytes the next call to take will add to a response.
func (b *backlog) nextBytes() int {
	if len(b.entries) == 0 {
		return 0
	}
	return max(b.entries[0].bytes, min(b.bytes, b.partBytes))
}

// take moves up to entriesMax entries to response, with the join notices that waited for them.
func (b *backlog) take(response *watchv1.HubResponse, entriesMax int) {
	for n, bytes := 0, 0; n < entriesMax && len(b.entries) > 0; n++ {
		e := b.entries[0]
		if bytes > b.partBytes/2 && bytes+e.bytes > b.partBytes { // a few small entries do not keep a large one out
			return
		}
		heap.Pop(&b.entries)
		bytes, b.bytes, b.turn = bytes+e.bytes, b.bytes-e.bytes, e.turn
		if slices.ContainsFunc(e.ids, b.grown) {
			if b.growth -= e.bytes; b.growth <= 0 {
				b.growth, b.allowed = 0, 0
			}
		}
		put(response, &e.entry, e.delivery.GetFrom())
		for _, id := range e.ids {
			r := b.behind[id]
			if r.turn != e.turn {
				r.bytes -= e.bytes
				b.behind[id] = r
				continue
			}
			delete(b.behind, id)
			if r.joined {
				response.Joined = append(response.Joined, id)
			}
		}
	}
	if len(b.entries) == 0 {
		*b = backlog{partBytes: b.partBytes} // maps do not shrink
	}
}

// backlogEntries is a heap with the lowest turn first.
type backlogEntries []*backlogEntry

func (h backlogEntries) Len() int           { return len(h) }
func (h backlogEntries) Less(i, j int) bool { return h[i].turn < h[j].turn }
func (h backlogEntries) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *backlogEntries) Push(x any) {
	*h = append(*h, x.(*backlogEntry)) //nolint:forcetypeassert // backlog pushes only *backlogEntry
}

// Pop implements heap.Interface.
func (h *backlogEntries) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}
