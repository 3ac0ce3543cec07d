package mvcc

import (
	"slices"
	"sort"
	"sync/atomic"
	"unsafe"

	"github.com/tidwall/btree"
)

// record is the index's metadata for one change of a key. A tombstone has version 0 and create
// revision 0.
type record struct {
	rev     Revision
	create  int64
	version int64
}

func (r record) tombstone() bool { return r.version == 0 }

// history lists the records of one key, oldest first: older, then last. It is immutable once it is
// in a tree. A successor may share older's array and append past its end. This is safe because
// there is one writer and one chain of successors, so no two append at the same position.
//
// The trees of several Views share the pointer to a key's history (its slot), so a View may see a history
// that extends past its revision. It must therefore use the methods at and between, and never assume that last
// is visible to it.
type history struct {
	last  record
	lease int64 // lease of last; 0 for no lease and for tombstones
	older []record
}

// at returns the key's record as of revision main, false if the key did not
// exist then. In that case the record is the key's tombstone, or zero if the index has none.
func (h *history) at(main int64) (record, bool) {
	if h.last.rev.Main <= main {
		return h.last, !h.last.tombstone()
	}
	i := firstAfter(h.older, main)
	if i == 0 {
		return record{}, false
	}
	r := h.older[i-1]
	return r, !r.tombstone()
}

// between calls fn in order for each record with a main revision in [from, to], until fn returns
// false.
func (h *history) between(from, to int64, fn func(record) bool) {
	for i := firstAfter(h.older, from-1); i < len(h.older) && h.older[i].rev.Main <= to; i++ {
		if !fn(h.older[i]) {
			return
		}
	}
	if h.last.rev.Main >= from && h.last.rev.Main <= to {
		fn(h.last)
	}
}

// ends reports whether h contains a tombstone at revision main.
func (h *history) ends(main int64) bool {
	if h.last.rev.Main == main && h.last.tombstone() {
		return true
	}
	for i := firstAfter(h.older, main) - 1; i >= 0 && h.older[i].rev.Main == main; i-- {
		if h.older[i].tombstone() {
			return true
		}
	}
	return false
}

// firstAfter returns the position of the first record above revision main.
func firstAfter(recs []record, main int64) int {
	return sort.Search(len(recs), func(i int) bool { return recs[i].rev.Main > main })
}

// next returns a new history with the records of h followed by r. h is nil for a new key.
func (h *history) next(r record, lease int64) *history {
	n := &history{last: r, lease: lease}
	if h != nil {
		n.older = append(h.older, h.last) //nolint:gocritic // successive histories share the array on purpose
	}
	return n
}

// trim returns a new history without the first n records of h, or nil if none remain. The remaining records
// are copied so that the old array can be freed, unless most of it is still in use: long histories are
// trimmed in many small steps.
func (h *history) trim(n int) *history {
	switch {
	case n > len(h.older):
		return nil
	case n == len(h.older):
		return &history{last: h.last, lease: h.lease}
	}
	rest := h.older[n:]
	if n >= len(rest) {
		rest = slices.Clone(rest)
	}
	return &history{last: h.last, lease: h.lease, older: rest}
}

// slot points to a key's current history. The writer replaces the history in place, so a put to an
// indexed key copies no tree nodes. Views are unaffected because histories only grow at the end.
// Compaction removes records from the front, so it gives the key a new slot instead.
type slot struct{ atomic.Pointer[history] }

func newSlot(h *history) *slot {
	s := &slot{}
	s.Store(h)
	return s
}

// entry is an element of the tree. The key is stored in the tree node, next to the slot pointer, so
// that a search dereferences only the key bytes.
type entry struct {
	key  string
	slot *slot
}

type tree = btree.BTreeG[entry]

// treeDegree gives nodes of 15 to 31 entries. That is smaller than is best for searching, because
// the first insertion into a node after a View is taken copies the node.
const treeDegree = 16

func newTree() *tree {
	less := func(a, b entry) bool { return a.key < b.key }
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: treeDegree})
}

// find returns the entry of key and its history, nil if the index has none.
func find(t *tree, key []byte) (entry, *history) {
	e, ok := t.Get(entry{key: borrow(key)})
	if !ok {
		return entry{}, nil
	}
	return e, e.slot.Load()
}

// lookup returns the history of key, nil if the index has none.
func lookup(t *tree, key []byte) *history {
	_, h := find(t, key)
	return h
}

// borrow returns key as a string without copying it. The caller does not own the bytes, so the
// result must not outlive the call that it is made for.
func borrow(key []byte) string {
	return unsafe.String(unsafe.SliceData(key), len(key)) //nolint:gosec // saves an allocation per lookup
}

// span is a key range in request form. An empty end means the single key, "\x00" means all keys
// from key on, and any other end is exclusive.
type span struct{ key, end []byte }

func (s span) single() bool { return len(s.end) == 0 }

func (s span) open() bool { return len(s.end) == 1 && s.end[0] == 0 }

// each calls fn for every entry of the span in key order until it returns
// false.
func (s span) each(t *tree, fn func(e entry, h *history) bool) {
	if s.single() {
		if e, h := find(t, s.key); h != nil {
			fn(e, h)
		}
		return
	}
	end, open := borrow(s.end), s.open()
	t.Ascend(entry{key: borrow(s.key)}, func(e entry) bool {
		return (open || e.key < end) && fn(e, e.slot.Load())
	})
}
