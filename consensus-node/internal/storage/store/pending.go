package store

import (
	"slices"
	"sort"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// record is an uncommitted change in its stored form.
type record struct {
	rev       mvcc.Revision
	tombstone bool
	data      []byte
}

// segment holds uncommitted changes: records in revision order, and the revisions dropped in the
// same period. Appending to a segment does not affect copies of it.
type segment struct {
	recs  []record
	drops dropSet
}

// from returns the position of the first record at or above rev.
func (s *segment) from(rev mvcc.Revision) int {
	return sort.Search(len(s.recs), func(i int) bool { return !s.recs[i].rev.Less(rev) })
}

func (s *segment) find(rev mvcc.Revision) *record {
	if i := s.from(rev); i < len(s.recs) && s.recs[i].rev == rev {
		return &s.recs[i]
	}
	return nil
}

// generation is a segment together with everything else that is committed in the same transaction.
type generation struct {
	segment
	rows  []Row
	index uint64
	term  uint64
	conf  *raftpb.ConfState
	seq   uint64    // sequence number of its last batch
	bytes int       // estimated size in memory
	grows int       // estimated size in the database
	spare int       // bytes accepted beyond MaxPendingBytes
	count int       // number of bbolt operations
	since time.Time // arrival time of its first batch, or of the one with which it stopped being quiet
}

// Sizes in bytes: the memory overhead of a record, a row and a drop, and the stored size of a
// revision key and a page element.
const (
	recordOverhead  = 96
	rowOverhead     = 88
	dropOverhead    = 24
	storedRevision  = 18
	elementOverhead = 16
)

// weigh estimates the size of a batch in memory and in the database.
func weigh(b *Batch, encoded [][]byte) (memory, stored int) {
	for _, data := range encoded {
		memory += len(data) + recordOverhead
		stored += len(data) + storedRevision + elementOverhead
	}
	for i := range b.Rows {
		size := len(b.Rows[i].Key) + len(b.Rows[i].Value)
		memory += size + rowOverhead
		stored += size + elementOverhead
	}
	return memory + len(b.Drop)*dropOverhead, stored
}

func (g *generation) add(b *Batch, encoded [][]byte) {
	g.recs = slices.Grow(g.recs, len(b.Writes))
	for i := range b.Writes {
		w := &b.Writes[i]
		g.recs = append(g.recs, record{rev: w.Rev, tombstone: w.Tombstone, data: encoded[i]})
	}
	g.rows = append(g.rows, b.Rows...)
	if len(b.Drop) > 0 {
		g.drops = g.drops.with(b.Drop)
	}
	if b.ConfState != nil {
		g.conf = b.ConfState
	}
	g.index, g.term = b.Index, max(b.Term, g.term)
	g.count += len(b.Writes) + len(b.Rows) + len(b.Drop)
}

// dropSet is an immutable set of dropped revisions. It consists of sorted runs, each less than half
// as long as the previous one, so a lookup takes a few binary searches and adding a small set
// rarely copies the large runs.
type dropSet struct{ runs [][]mvcc.Drop }

func compareDrops(a, b mvcc.Drop) int { return a.Rev.Compare(b.Rev) }

// with returns the union of d and more. It sorts more in place and retains it.
func (d dropSet) with(more []mvcc.Drop) dropSet {
	slices.SortFunc(more, compareDrops)
	n := len(d.runs)
	for n > 0 && len(d.runs[n-1]) <= 2*len(more) {
		more = mergeDrops(d.runs[n-1], more)
		n--
	}
	return dropSet{append(slices.Clone(d.runs[:n]), more)}
}

func mergeDrops(a, b []mvcc.Drop) []mvcc.Drop {
	merged := make([]mvcc.Drop, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if compareDrops(a[0], b[0]) <= 0 {
			merged, a = append(merged, a[0]), a[1:]
		} else {
			merged, b = append(merged, b[0]), b[1:]
		}
	}
	return append(append(merged, a...), b...)
}

func (d dropSet) empty() bool { return len(d.runs) == 0 }

func (d dropSet) has(rev mvcc.Revision) bool {
	for _, run := range d.runs {
		if _, ok := slices.BinarySearchFunc(run, mvcc.Drop{Rev: rev}, compareDrops); ok {
			return true
		}
	}
	return false
}

// sorted returns all drops in the order of their revisions.
func (d dropSet) sorted() []mvcc.Drop {
	var all []mvcc.Drop
	for _, run := range slices.Backward(d.runs) { // the short ones first
		all = mergeDrops(all, run)
	}
	return all
}
