package window

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Approximate memory overhead of a revision and of an event beyond their encoded size: structs,
// slices and slice headers.
const (
	overhead   = 256
	eventBytes = 250
)

// Window holds the most recently accepted revisions. Create one with New.
type Window struct {
	bytesMax  int
	base      int64 // covers (base, last]
	last      int64
	revisions []*feedv1.Revision
	sizes     []int
	bytes     int
	// byKey maps a large revision to its event indexes, sorted by key. It is built lazily.
	byKey map[int64][]int32
}

// New returns an empty Window that holds about bytesMax bytes. The last revision is always kept.
func New(bytesMax int) *Window { return &Window{bytesMax: bytesMax} }

// Reset empties the window and restarts it at position.
func (w *Window) Reset(position int64) {
	w.base, w.last, w.bytes = position, position, 0
	w.revisions, w.sizes, w.byKey = nil, nil, nil
}

// Append adds an accepted interval, which must start where the previous one ended, or at the revision passed
// to Reset.
func (w *Window) Append(i Interval) {
	for _, r := range i.Revisions {
		size := r.SizeVT() + overhead + eventBytes*max(len(r.GetEvents())-1, 0)
		w.revisions = append(w.revisions, r)
		w.sizes = append(w.sizes, size)
		w.bytes += size
	}
	w.last = i.To
	drop := 0
	for w.bytes > w.bytesMax && drop < len(w.revisions)-1 {
		w.bytes -= w.sizes[drop]
		w.base = w.revisions[drop].GetRevision()
		delete(w.byKey, w.base)
		w.revisions[drop] = nil
		drop++
	}
	// The evicted prefix of each array is freed when append next reallocates it.
	w.revisions, w.sizes = w.revisions[drop:], w.sizes[drop:]
}

// Base returns the exclusive lower bound of the revisions in the window.
func (w *Window) Base() int64 { return w.base }

// Bytes returns the approximate size of the window.
func (w *Window) Bytes() int { return w.bytes }

// After returns the changes after revision position and up to at most upTo. The position must lie between
// Base and the last appended revision, inclusive. The result is limited by revisionsMax and bytesMax, but
// contains at least one revision if any is available.
func (w *Window) After(position, upTo int64, revisionsMax, bytesMax int) Interval {
	first, end := w.search(position), w.search(upTo)
	n, bytes := first, 0
	for n < end && (n == first || n-first < revisionsMax && bytes+w.sizes[n] <= bytesMax) {
		bytes += w.sizes[n]
		n++
	}
	i := Interval{From: position, To: min(upTo, w.last), Revisions: w.revisions[first:n:n]}
	if n < end {
		i.To = w.revisions[n-1].GetRevision()
	}
	return i
}

// search returns the index of the first revision above position.
func (w *Window) search(position int64) int {
	return sort.Search(len(w.revisions), func(i int) bool { return w.revisions[i].GetRevision() > position })
}

// ValueAt returns the encoded key-value written to key at exactly the given revision. It returns
// false if the window has no such change or the change is a deletion.
func (w *Window) ValueAt(key string, revision int64) ([]byte, bool) {
	i := w.search(revision - 1)
	if i == len(w.revisions) || w.revisions[i].GetRevision() != revision {
		return nil, false
	}
	if e := w.change(w.revisions[i], key); e != nil {
		return e.GetKv(), !e.GetDeleted()
	}
	return nil, false
}

// fewEvents is the maximum number of events that are searched linearly.
const fewEvents = 64

// change returns the last event for key in r, which determines its final value, or nil if there is
// none.
func (w *Window) change(r *feedv1.Revision, key string) *feedv1.Event {
	events := r.GetEvents()
	if len(events) <= fewEvents {
		for _, e := range slices.Backward(events) {
			if string(e.GetKey()) == key {
				return e
			}
		}
		return nil
	}
	order := w.byKey[r.GetRevision()]
	if order == nil {
		order = make([]int32, len(events))
		for i := range order {
			order[i] = int32(i)
		}
		slices.SortFunc(order, func(a, b int32) int {
			return cmp.Or(bytes.Compare(events[a].GetKey(), events[b].GetKey()), cmp.Compare(b, a))
		})
		if w.byKey == nil {
			w.byKey = map[int64][]int32{}
		}
		w.byKey[r.GetRevision()] = order
	}
	at, ok := slices.BinarySearchFunc(order, []byte(key), func(i int32, key []byte) int { return bytes.Compare(events[i].GetKey(), key) })
	if !ok {
		return nil
	}
	return events[order[at]]
}
