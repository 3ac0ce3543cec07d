package mvcc

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// node is a node of a tree: a leaf with keys and their histories, or a branch with children. Once a
// View can reach it, nothing but counted changes.
type node struct {
	// keys holds a leaf's keys. In a branch, it holds the lowest key that each child may contain.
	keys packed
	// children is nil in a leaf.
	children []*node
	// histories holds for each key of a leaf its lease, followed by its records if they are short.
	histories packed
	// long holds for each key of a leaf the records that are not in histories, or nil. It is nil if
	// the leaf has no such key.
	long []*records

	size int // keys in the subtree, including deleted ones
	live int // those that exist
	// stable is a revision after which no key in the subtree was created or deleted.
	stable int64
	// counted remembers the last results of liveAt in a branch.
	counted atomic.Pointer[[]countAt]
	// epoch is the tree's epoch when the node was created.
	epoch uint64
}

// shortBytesMax limits the records that are stored within a leaf, and so copied with it.
const shortBytesMax = 48

func (n *node) leaf() bool { return n.children == nil }

// fewest returns the lowest number of keys that a leaf should have, or of children for a branch.
func (n *node) fewest() int {
	if n.leaf() {
		return 1
	}
	return 2
}

// separator returns the key under which a branch lists right, which follows left. Between leaves it is
// the shortest one, so that branches do not hold copies of long keys.
func separator(left, right *node) []byte {
	first := right.key(0)
	if right.leaf() {
		first = first[:commonPrefixLen(left.key(left.size-1), first)+1]
	}
	return nocopy.Bytes(first)
}

func commonPrefixLen(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

func (n *node) key(i int) string { return nocopy.String(n.keys.at(i)) }

// childFor returns the index of the child that covers key.
func (n *node) childFor(key string) int {
	i, found := n.keys.search(1, key)
	if found {
		return i
	}
	return i - 1
}

// history returns the history of a leaf's key i.
func (n *node) history(i int) history {
	lease, short := cutNumber(n.histories.at(i))
	if len(short) == 0 {
		return newHistory(*n.long[i], lease)
	}
	return newHistory(short, lease)
}

// appendHistory appends the item of node.histories for the given lease and records.
func appendHistory(b []byte, lease int64, l records) []byte {
	b = appendNumber(b, lease)
	if len(l) > shortBytesMax {
		return b
	}
	return append(b, l...)
}

// setLong sets the element of long for a leaf's key i, which has the given records.
func (n *node) setLong(i int, l records) {
	switch {
	case len(l) > shortBytesMax:
		if n.long == nil {
			n.long = make([]*records, n.keys.len())
		}
		n.long[i] = new(l)
	case n.long != nil:
		n.long[i] = nil
		if !slices.ContainsFunc(n.long, func(l *records) bool { return l != nil }) {
			n.long = nil
		}
	}
}

// store gives a key the history h in a leaf, or removes it if h is empty. i and found are the results
// of the search for key. It does not update the leaf's totals.
func (n *node) store(i int, found bool, key string, h *history) {
	if h.empty() {
		n.keys, n.histories = n.keys.replace(i, i+1), n.histories.replace(i, i+1)
		if n.long != nil {
			n.setLong(i, nil)
		}
		if n.long != nil {
			n.long = slices.Delete(n.long, i, i+1)
		}
		return
	}
	item := appendHistory(make([]byte, 0, numberBytesMax+shortBytesMax), h.lease, h.records)
	switch {
	case !found:
		n.keys, n.histories = n.keys.replace(i, i, nocopy.Bytes(key)), n.histories.replace(i, i, item)
		if n.long != nil {
			n.long = slices.Insert(n.long, i, nil)
		}
	case !bytes.Equal(item, n.histories.at(i)): // the item of a long history is only its lease
		n.histories = n.histories.replace(i, i+1, item)
	}
	n.setLong(i, h.records)
}

// exists reports whether a key with the record r counts as existing. An empty key only marks a
// revision bump; see Loader.Add.
func exists(key string, r record) bool { return key != "" && !r.tombstone() }

// sum computes the totals of a new node from its contents, and returns it.
func (n *node) sum() *node {
	for _, child := range n.children {
		n.size, n.live, n.stable = n.size+child.size, n.live+child.live, max(n.stable, child.stable)
	}
	for i := range n.histories.len() {
		last := n.history(i).last
		n.size, n.stable = n.size+1, max(n.stable, last.rev.Main)
		if exists(n.key(i), last) {
			n.live++
		}
	}
	return n
}

// part returns a new node with the keys or children in [from, to).
func (n *node) part(from, to int) *node {
	cut := func(p packed) packed { return pack(to-from, func(i int) []byte { return p.at(from + i) }) }
	part := &node{keys: cut(n.keys)}
	if !n.leaf() {
		part.children = slices.Clone(n.children[from:to])
		return part.sum()
	}
	part.histories = cut(n.histories)
	part.adoptLong(0, n, from, to)
	return part.sum()
}

// join returns a new node with the keys or children of n, followed by those of its right sibling.
func (n *node) join(right *node) *node {
	count := n.keys.len()
	concat := func(a, b packed) packed {
		return pack(count+b.len(), func(i int) []byte {
			if i < count {
				return a.at(i)
			}
			return b.at(i - count)
		})
	}
	joined := &node{keys: concat(n.keys, right.keys)}
	if !n.leaf() {
		joined.children = slices.Concat(n.children, right.children)
		return joined.sum()
	}
	joined.histories = concat(n.histories, right.histories)
	joined.adoptLong(0, n, 0, count)
	joined.adoptLong(count, right, 0, right.keys.len())
	return joined.sum()
}

// adoptLong copies the elements [from, to) of source.long to a new leaf, starting at its key at.
func (n *node) adoptLong(at int, source *node, from, to int) {
	if source.long == nil {
		return
	}
	for i, l := range source.long[from:to] {
		if l != nil {
			n.setLong(at+i, *l)
		}
	}
}

// ascend calls fn for the keys of the subtree that are not below from, in order. It returns false as
// soon as fn does.
func (n *node) ascend(from string, fn func(key string, h history) bool) bool {
	if n.leaf() {
		first, _ := n.keys.search(0, from)
		for i := first; i < n.size; i++ {
			if !fn(n.key(i), n.history(i)) {
				return false
			}
		}
		return true
	}
	for _, child := range n.children[n.childFor(from):] {
		if !child.ascend(from, fn) {
			return false
		}
		from = ""
	}
	return true
}
