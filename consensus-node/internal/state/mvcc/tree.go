package mvcc

import "slices"

// tree is the index: a copy-on-write B+ tree from keys to their histories. A node packs its keys and
// histories into two arrays of bytes, so the garbage collector sees a few objects for each leaf and
// none for each key. Each node also counts the keys below it; see count.go.
//
// The keys and histories that a tree returns refer to those arrays, which are immutable. A caller may
// retain them, but then keeps the whole array in memory.
type tree struct {
	root *node
	// epoch increases with each snapshot. Nodes of the current epoch are in no snapshot, so the writer
	// changes them in place.
	epoch uint64
	// width is the highest number of keys in a leaf, and of children in a branch.
	width int
}

const (
	// treeWidth balances the memory of the nodes against the bytes that a write copies.
	treeWidth = 48
	// keyBytesMax is the size of a node's keys above which it is split, however few they are.
	keyBytesMax = 8 << 10
)

func newTree() tree { return tree{root: &node{}, width: treeWidth} }

// snapshot returns a tree that later updates of t do not affect. It must not be updated itself.
func (t *tree) snapshot() tree {
	t.epoch++
	return *t
}

// get returns the index's own copy of key, and its history. Both are empty if the index lacks the key.
func (t *tree) get(key string) (string, history) {
	n := t.root
	for !n.leaf() {
		n = n.children[n.childFor(key)]
	}
	if i, found := n.keys.search(0, key); found {
		return n.key(i), n.history(i)
	}
	return "", history{}
}

// ascend calls fn for the keys that are not below from, in order, until it returns false. fn must
// not update the tree.
func (t *tree) ascend(from string, fn func(key string, h history) bool) { t.root.ascend(from, fn) }

// rank returns the number of keys below key, including deleted ones.
func (t *tree) rank(key string) (rank int) {
	n := t.root
	for !n.leaf() {
		i := n.childFor(key)
		for _, child := range n.children[:i] {
			rank += child.size
		}
		n = n.children[i]
	}
	i, _ := n.keys.search(0, key)
	return rank + i
}

// historyAt returns the history of the key with the given rank, which must be below the tree's size.
func (t *tree) historyAt(rank int) history {
	n := t.root
	for !n.leaf() {
		i := 0
		for ; rank >= n.children[i].size; i++ {
			rank -= n.children[i].size
		}
		n = n.children[i]
	}
	return n.history(rank)
}

// update replaces the history of key with the result of fn. An empty history stands for a key that
// is not in the index, but at most one of the two may be empty. update does not retain key.
func (t *tree) update(key string, fn func(h history) history) {
	t.edit(key, func(leaf *node) (e effect) {
		var before history
		i, found := leaf.keys.search(0, key)
		if found {
			before = leaf.history(i)
		}
		after := fn(before)
		leaf.store(i, found, key, &after)
		e.add(key, &before, &after)
		return e
	})
}

// updateEach is update for those of keys that are in the index. fn must not return an empty history.
// If the keys are sorted, it copies each leaf once instead of once for each key.
func (t *tree) updateEach(keys []string, fn func(key string, h history) history) {
	var items [][]byte
	var encoded []byte
	for len(keys) > 0 {
		t.edit(keys[0], func(leaf *node) (e effect) {
			first, found := leaf.keys.search(0, keys[0])
			if !found {
				keys = keys[1:]
				return e
			}
			items, encoded = items[:0], encoded[:0]
			for i := first; i < leaf.size && len(keys) > 0; i++ {
				if leaf.key(i) != keys[0] {
					items = append(items, leaf.histories.at(i))
					continue
				}
				before, start := leaf.history(i), len(encoded)
				after := fn(keys[0], before)
				encoded = appendHistory(encoded, after.lease, after.records)
				items = append(items, encoded[start:])
				leaf.setLong(i, after.records)
				e.add(keys[0], &before, &after)
				keys = keys[1:]
			}
			leaf.histories = leaf.histories.replace(first, first+len(items), items...)
			return e
		})
	}
}

// edit calls fn with the leaf that covers key, which fn may change, and then rebalances the tree.
func (t *tree) edit(key string, fn func(leaf *node) effect) {
	t.root = t.own(t.root)
	t.editBelow(t.root, key, fn)
	for t.overfull(t.root) {
		root := &node{keys: packed(nil).replace(0, 0, nil), children: []*node{t.root}}
		t.root = root.sum()
		t.split(root, 0)
	}
	for len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
}

// effect is what an edit does to the totals of each node on its path.
type effect struct {
	size, live int
	stable     int64
}

// add records the change of one key's history.
func (e *effect) add(key string, before, after *history) {
	switch {
	case before.empty():
		e.size++
	case after.empty():
		e.size--
	}
	switch was, is := exists(key, before.last), exists(key, after.last); {
	case is && !was:
		e.live, e.stable = e.live+1, max(e.stable, after.last.rev.Main)
	case was && !is:
		e.live, e.stable = e.live-1, max(e.stable, after.last.rev.Main)
	}
}

// editBelow is edit for the subtree of n, which the writer must own.
func (t *tree) editBelow(n *node, key string, fn func(leaf *node) effect) (e effect) {
	if n.leaf() {
		e = fn(n)
	} else {
		i := n.childFor(key)
		n.children[i] = t.own(n.children[i])
		e = t.editBelow(n.children[i], key, fn)
		if e.size < 0 && t.shouldJoin(n, i) {
			i = max(i-1, 0)
			n.children[i] = n.children[i].join(n.children[i+1])
			n.keys, n.children = n.keys.replace(i+1, i+2), slices.Delete(n.children, i+1, i+2)
		}
		t.split(n, i)
	}
	n.size, n.live, n.stable = n.size+e.size, n.live+e.live, max(n.stable, e.stable)
	return e
}

// own returns n if the writer may change it, and otherwise a copy.
func (t *tree) own(n *node) *node {
	if n.epoch == t.epoch {
		return n
	}
	owned := &node{
		keys: n.keys, children: slices.Clone(n.children), histories: n.histories, long: slices.Clone(n.long),
		size: n.size, live: n.live, stable: n.stable, epoch: t.epoch,
	}
	owned.counted.Store(n.counted.Load()) // an update changes no count at a readable earlier revision
	return owned
}

// overfull reports whether n must be split.
func (t *tree) overfull(n *node) bool {
	count := n.keys.len()
	return count > t.width || len(n.keys) > keyBytesMax && count >= 2*n.fewest()
}

// shouldJoin reports whether child i of n should be joined with its left sibling, or with its right one
// if it is the first. Nodes with long keys are joined only if they must be, because the result would
// be split into parts that are as small again, and every removal would repeat that.
func (t *tree) shouldJoin(n *node, i int) bool {
	count := n.children[i].keys.len()
	if count > t.width/4 || len(n.children) == 1 {
		return false
	}
	left := max(i-1, 0)
	keyBytes := len(n.children[left].keys) + len(n.children[left+1].keys)
	return count < n.children[i].fewest() || keyBytes <= keyBytesMax
}

// split halves child i of n until no part is overfull.
func (t *tree) split(n *node, i int) {
	child := n.children[i]
	if !t.overfull(child) {
		return
	}
	count := child.keys.len()
	left, right := child.part(0, count/2), child.part(count/2, count)
	n.keys = n.keys.replace(i+1, i+1, separator(left, right))
	n.children = slices.Concat(n.children[:i], []*node{left, right}, n.children[i+1:])
	t.split(n, i+1)
	t.split(n, i)
}
