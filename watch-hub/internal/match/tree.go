package match

import (
	"math/rand/v2"
	"strings"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// tree is an interval tree that finds the ranges containing a key. It is a treap ordered by (key,
// end), and each node records the highest end in its subtree. Priorities come from a
// pseudo-random sequence, so clients cannot unbalance the tree by their choice of keys.
type tree struct {
	root       *node
	priorities rand.PCG
}

// node is one range, shared by all groups with that range.
type node struct {
	Range
	groups      *Group
	priority    uint64
	left, right *node
	// top is the highest end in this subtree.
	top limit
}

// limit is the upper bound of a range: a key, or unbounded.
type limit struct {
	key     string
	endless bool
}

func (l limit) above(key string) bool { return l.endless || l.key > key }

func (l limit) max(other limit) limit {
	if l.endless || (!other.endless && l.key >= other.key) {
		return l
	}
	return other
}

func (r Range) limit() limit { return limit{key: r.End, endless: r.endless()} }

func (r Range) compare(other Range) int {
	if c := strings.Compare(r.Key, other.Key); c != 0 {
		return c
	}
	return strings.Compare(r.End, other.End)
}

// find returns the first of the groups with range r, or nil if there is none.
func (t *tree) find(r Range) *Group {
	n := t.root
	for n != nil {
		switch c := r.compare(n.Range); {
		case c == 0:
			return n.groups
		case c < 0:
			n = n.left
		default:
			n = n.right
		}
	}
	return nil
}

// stab adds e to the results of every group whose range contains key.
func (n *node) stab(key string, e *feedv1.Event, s *scratch) {
	for n != nil && n.top.above(key) {
		n.left.stab(key, e, s)
		if n.Key > key {
			return // all ranges to the right also start after key
		}
		if n.limit().above(key) {
			s.take(n.groups, e)
		}
		n = n.right
	}
}

func (t *tree) insert(g *Group) {
	t.root = t.root.insert(g, t.priorities.Uint64())
}

func (n *node) insert(g *Group, priority uint64) *node {
	if n == nil {
		return &node{Range: g.Range, groups: g, priority: priority, top: g.limit()}
	}
	switch c := g.compare(n.Range); {
	case c == 0:
		g.link(n.groups)
		n.groups = g
		return n
	case c < 0:
		n.left = n.left.insert(g, priority)
		if n.left.priority > n.priority {
			return n.rotateRight()
		}
	default:
		n.right = n.right.insert(g, priority)
		if n.right.priority > n.priority {
			return n.rotateLeft()
		}
	}
	n.update()
	return n
}

func (t *tree) remove(g *Group) { t.root = t.root.remove(g) }

func (n *node) remove(g *Group) *node {
	if n == nil {
		return nil
	}
	switch c := g.compare(n.Range); {
	case c < 0:
		n.left = n.left.remove(g)
	case c > 0:
		n.right = n.right.remove(g)
	default:
		if n.groups = n.groups.without(g); n.groups == nil {
			return join(n.left, n.right)
		}
		return n
	}
	n.update()
	return n
}

// join merges two trees. Every range in a must sort before every range in b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = join(a.right, b)
		a.update()
		return a
	}
	b.left = join(a, b.left)
	b.update()
	return b
}

func (n *node) rotateRight() *node {
	l := n.left
	n.left, l.right = l.right, n
	n.update()
	l.update()
	return l
}

func (n *node) rotateLeft() *node {
	r := n.right
	n.right, r.left = r.left, n
	n.update()
	r.update()
	return r
}

func (n *node) update() {
	n.top = n.limit()
	if n.left != nil {
		n.top = n.top.max(n.left.top)
	}
	if n.right != nil {
		n.top = n.top.max(n.right.top)
	}
}
