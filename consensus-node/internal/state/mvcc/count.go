package mvcc

import (
	"slices"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// This file counts the keys of a range without visiting them.
//
// A node knows how many keys exist below it, and since which revision. A count at an earlier revision
// descends only into the nodes in which a key has been created or deleted since. Each branch remembers
// the result, so the later pages of a list, which all read one revision, do not repeat that work.

// countAt is the number of keys that existed in a subtree at a revision.
type countAt struct {
	rev  int64
	live int
}

// countsKept is the number of revisions for which a branch remembers its count, and so the number of
// concurrent lists of the same keys that do not displace each other.
const countsKept = 16

// count returns the number of keys of a span that exist at rev. It is meaningless if a step has failed;
// see View.Paced.
func (s *snapshot) count(keys span, rev int64) int64 {
	if keys.single() {
		h := s.lookup(keys.key)
		if _, ok := h.at(rev); ok {
			return 1
		}
		return 0
	}
	c := counter{rev: rev, step: s.step, from: nocopy.String(keys.key), end: nocopy.String(keys.end)}
	if !keys.open() && c.end <= c.from {
		return 0
	}
	return int64(c.within(s.tree.root, true, !keys.open()))
}

// counter counts the keys in [from, end) that exist at rev.
type counter struct {
	from, end string
	rev       int64
	step      func() error // called before each leaf is visited; may be nil
	stopped   bool         // step has failed
}

// within returns the count in the subtree of n. cutLeft and cutRight say whether the subtree may extend
// beyond from and end.
func (c *counter) within(n *node, cutLeft, cutRight bool) (live int) {
	whole := !cutLeft && !cutRight
	if whole {
		if live, ok := n.liveAt(c.rev); ok {
			return live
		}
	}
	if n.leaf() {
		return c.inLeaf(n)
	}
	first, last := 0, len(n.children)-1
	if cutLeft {
		first = n.childFor(c.from)
	}
	if cutRight {
		last = n.childFor(c.end)
	}
	for i := first; i <= last && !c.stopped; i++ {
		live += c.within(n.children[i], cutLeft && i == first, cutRight && i == last)
	}
	if whole && !c.stopped {
		n.remember(countAt{rev: c.rev, live: live})
	}
	return live
}

func (c *counter) inLeaf(n *node) (live int) {
	if c.stopped = c.step != nil && c.step() != nil; c.stopped {
		return 0
	}
	first, _ := n.keys.search(0, c.from)
	end := n.size
	if c.end != openEnd {
		end, _ = n.keys.search(first, c.end)
	}
	for i := first; i < end; i++ {
		h := n.history(i)
		if r, _ := h.at(c.rev); exists(n.key(i), r) {
			live++
		}
	}
	return live
}

// liveAt returns the number of keys that exist in the subtree at rev, if the node knows it.
func (n *node) liveAt(rev int64) (live int, ok bool) {
	if rev >= n.stable {
		return n.live, true
	}
	if counted := n.counted.Load(); counted != nil {
		for _, c := range *counted {
			if c.rev == rev {
				return c.live, true
			}
		}
	}
	return 0, false
}

// remember adds a result for liveAt. Of concurrent calls one may be lost, which costs only time.
func (n *node) remember(c countAt) {
	var earlier []countAt
	if counted := n.counted.Load(); counted != nil {
		earlier = (*counted)[:min(len(*counted), countsKept-1)]
	}
	n.counted.Store(new(slices.Concat([]countAt{c}, earlier)))
}
