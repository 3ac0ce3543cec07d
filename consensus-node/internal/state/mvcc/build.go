package mvcc

import (
	"slices"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// load fills an empty tree with count keys. entryAt returns them in key order.
func (t *tree) load(count int, entryAt func(i int) *entry) {
	var level []*node
	var item []byte
	for from := 0; from < count; {
		first := from
		keys := t.nextKeys(count-first, func(i int) []byte { return nocopy.Bytes(entryAt(first + i).key) })
		leaf := &node{keys: keys}
		leaf.histories = pack(keys.len(), func(i int) []byte {
			e := entryAt(first + i)
			item = appendHistory(item[:0], e.lease, e.records)
			return item
		})
		for i := range keys.len() {
			leaf.setLong(i, entryAt(first+i).records)
		}
		level, from = append(level, leaf.sum()), from+keys.len()
	}
	for len(level) > 1 {
		var parents []*node
		for from := 0; from < len(level); {
			keys := t.nextKeys(len(level)-from, func(i int) []byte {
				if from+i == 0 {
					return nil
				}
				return separator(level[from+i-1], level[from+i])
			})
			parent := &node{keys: keys, children: slices.Clone(level[from : from+keys.len()])}
			parents, from = append(parents, parent.sum()), from+keys.len()
		}
		level = parents
	}
	if count > 0 {
		t.root = level[0]
	}
}

// nextKeys returns as many of count keys as fill a node, and at least two if there are that many.
func (t *tree) nextKeys(count int, key func(i int) []byte) packed {
	n := 0
	for size := 0; n < min(count, t.width); n++ {
		if size += offsetBytes + len(key(n)); size > keyBytesMax && n >= 2 {
			break
		}
	}
	return pack(n, key)
}
