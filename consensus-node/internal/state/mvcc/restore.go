package mvcc

import (
	"fmt"
	"hash/maphash"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// Loader builds a State from the stored changes, which must be added in revision order. It groups
// them by key and sorts once at the end, which loads a million keys in about half a second.
//
// It uses its own hash table, because a Go map moves and rehashes its string keys each time it
// grows. Lookups in a table of this size are also dominated by cache misses, so the Loader batches
// changes and prefetches their table positions together.
type Loader struct {
	compact int64
	last    Revision
	entries entries // in order of each key's first appearance
	// table is an open-addressing index into entries. Each element holds the key's hash in its upper
	// half and the 1-based entry number in its lower half; 0 marks a free position.
	table   []uint64
	seed    maphash.Seed
	pending bool // some compacted revisions are still stored

	waiting []change
	keys    []byte // concatenated keys of the changes in waiting
	spare   []byte // the unused rest of the block from which new entries get their bytes
}

// change is a stored change that is queued for lookup.
type change struct {
	record
	lease  int64
	hash   uint64
	keyEnd int // end offset of the key in Loader.keys
	// place receives the table element at the key's position, which prefetches it.
	place uint64
}

const (
	tableMin = 1 << 10
	// hashShift reduces a hash to the 32 bits that a table element stores.
	hashShift = 32
	// waitingMax is how many changes are looked up together.
	waitingMax = 64
	// spareBytes is how much memory for keys and their first records is allocated at once.
	spareBytes = 64 << 10
)

// NewLoader starts a restore. compact is the latest compact revision in the database, scheduled or
// finished, or -1 if there is none.
func NewLoader(compact int64) *Loader {
	return &Loader{
		compact: compact, last: Revision{Sub: -1}, table: make([]uint64, tableMin), seed: maphash.MakeSeed(),
		waiting: make([]change, 0, waitingMax),
	}
}

// Add adds the next stored change. It does not retain kv, and uses only the key of a tombstone.
// etcd's restore writes an entry with an empty key when it bumps a snapshot's revision; no request
// can address it, but it is included in hashes. Add returns ErrBucketOrder, wrapped, if rev is not
// above the previous revision or kv is inconsistent with rev.
func (l *Loader) Add(rev Revision, tombstone bool, kv *mvccpb.KeyValue) error {
	if err := CheckStored(l.last, rev, tombstone, kv); err != nil {
		return err
	}
	l.AddIndexed(rev, tombstone, kv)
	return nil
}

// AddIndexed is Add for a change that is known to be valid, such as one from View.EachChange. Changes need
// to be in revision order only within each key.
func (l *Loader) AddIndexed(rev Revision, tombstone bool, kv *mvccpb.KeyValue) {
	if l.last.Less(rev) {
		l.last = rev
	}
	l.keys = append(l.keys, kv.Key...)
	c := change{rev: rev, hash: maphash.Bytes(l.seed, kv.Key) >> hashShift, keyEnd: len(l.keys)}
	if !tombstone {
		c.create, c.version, c.lease = kv.CreateRevision, max(kv.Version, 1), kv.Lease
	}
	if l.waiting = append(l.waiting, c); len(l.waiting) == waitingMax {
		l.lookUp()
	}
}

// CheckStored returns ErrBucketOrder, wrapped, if a Loader would refuse the stored
// change at rev when it follows the one at last.
func CheckStored(last, rev Revision, tombstone bool, kv *mvccpb.KeyValue) error {
	switch {
	case !last.Less(rev):
		return fmt.Errorf("%w: %d_%d comes after %d_%d", ErrBucketOrder, rev.Main, rev.Sub, last.Main, last.Sub)
	case tombstone && len(kv.GetKey()) == 0:
		return fmt.Errorf("%w: %d_%d has no key", ErrBucketOrder, rev.Main, rev.Sub)
	case !tombstone && len(kv.GetKey()) > 0 && (kv.Version < 1 || kv.ModRevision != rev.Main || kv.CreateRevision > rev.Main):
		return fmt.Errorf("%w: %d_%d holds an impossible key-value (version %d, create revision %d, mod revision %d)", ErrBucketOrder,
			rev.Main, rev.Sub, kv.Version, kv.CreateRevision, kv.ModRevision)
	}
	return nil
}

// lookUp appends the queued changes to the histories of their keys.
func (l *Loader) lookUp() {
	mask := uint64(len(l.table) - 1)
	for i := range l.waiting {
		c := &l.waiting[i]
		c.place = l.table[c.hash&mask] // independent loads, so their cache misses overlap
	}
	from := 0
	for i := range l.waiting {
		c := &l.waiting[i]
		l.take(c, l.keys[from:c.keyEnd])
		from = c.keyEnd
	}
	l.waiting, l.keys = l.waiting[:0], l.keys[:0]
}

func (l *Loader) take(c *change, key []byte) {
	at, found := l.place(nocopy.String(key), c.hash)
	if !found {
		l.insert(at, c.hash, l.newEntry(key, c))
		l.pending = l.pending || (c.tombstone() && c.rev.Main < l.compact)
		return
	}
	e := l.entries.at(uint32(l.table[at]) - 1)
	e.records, e.lease = e.records.add(c.record), c.lease
	l.pending = l.pending || c.rev.Main <= l.compact
}

// newEntry returns the entry of a key with its first change.
func (l *Loader) newEntry(key []byte, c *change) entry {
	if need := len(key) + recordBytesMax; cap(l.spare) < need {
		l.spare = make([]byte, 0, max(need, spareBytes))
	}
	b := records(append(l.spare, key...)).add(c.record)
	l.spare = b[len(b):]
	return entry{key: nocopy.String(b[:len(key)]), records: slices.Clip(b[len(key):]), lease: c.lease}
}

// place returns the key's position in the table, or the free position at which to insert it.
func (l *Loader) place(key string, hash uint64) (at int, found bool) {
	mask := len(l.table) - 1
	for at = int(hash) & mask; ; at = (at + 1) & mask {
		switch e := l.table[at]; {
		case e == 0:
			return at, false
		case e>>hashShift == hash && l.entries.at(uint32(e)-1).key == key:
			return at, true
		}
	}
}

// insert adds an entry at the free position at, and grows the table once it is over half full.
func (l *Loader) insert(at int, hash uint64, e entry) {
	l.entries.add(e)
	l.table[at] = hash<<hashShift | uint64(l.entries.count)
	if l.entries.count*2 <= len(l.table) {
		return
	}
	old := l.table
	l.table = make([]uint64, 2*len(old))
	mask := len(l.table) - 1
	for _, e := range old {
		if e == 0 {
			continue
		}
		at := int(e>>hashShift) & mask
		for l.table[at] != 0 {
			at = (at + 1) & mask
		}
		l.table[at] = e
	}
}

// State finishes the restore. The State's revision is the higher of the last change's revision and
// the compact revision, because compaction may have dropped the latest changes. If an interrupted
// compaction left obsolete changes behind, Compacting is true and CompactStep returns them.
func (l *Loader) State() *State {
	l.lookUp()
	s := New()
	s.compact = l.compact
	s.rev = max(s.rev, l.last.Main, l.compact)
	if l.pending {
		s.sweep.compacted(l.compact)
	} else {
		s.freed.swept, s.freed.gone = l.compact, l.compact
	}
	l.table = nil
	order := l.entries.order()
	s.tree.load(len(order), func(i int) *entry { return l.entries.at(order[i].at) })
	l.entries = entries{}
	return s
}

// entry is a key with its history, before it is in a tree.
type entry struct {
	key     string
	records records
	lease   int64
}

// entries is a list that grows in blocks, without moving its elements.
type entries struct {
	blocks [][]entry
	count  int
}

const entryBlock = 1 << 14

func (l *entries) add(e entry) {
	if l.count%entryBlock == 0 {
		l.blocks = append(l.blocks, make([]entry, entryBlock))
	}
	l.blocks[l.count/entryBlock][l.count%entryBlock] = e
	l.count++
}

func (l *entries) at(n uint32) *entry { return &l.blocks[n/entryBlock][n%entryBlock] }
