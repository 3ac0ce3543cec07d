package store

import (
	"fmt"
	"hash/maphash"
)

// Census validates the rows of the revision bucket as a node's start does, and counts the keys that exist after
// them. It keeps only a hash of each key, which takes a fraction of the time and memory of an index.
//
// Cache misses dominate the count. So it uses a flat table, and updates that for many rows at once, whose misses
// overlap. With a Go map, the count is a third of the CPU time of a restore.
type Census struct {
	rows *rowDecoder
	seed maphash.Seed
	// table is an open-addressing set of entries, in which 0 marks a free position. An entry is the hash of a key with
	// the two bits below.
	table   []uint64
	waiting []uint64 // entries that are not in table yet
	// entries counts the entries of table, and keys those of them that exist.
	entries, keys int
	keyless       bool
}

const (
	entryExists   = 1 << iota // the key's last row is not a deletion
	entryUsed                 // always set
	entryFlagBits = iota
)

// censusBatch is the number of entries that wait, and the initial size of the table. It is a power of two.
const censusBatch = 256

// NewCensus returns a Census without rows.
func NewCensus() *Census {
	return &Census{rows: newRowDecoder(), seed: maphash.MakeSeed(), table: make([]uint64, censusBatch)}
}

// Add records the next row. It returns ErrUnreadable if the row is malformed or out of order.
func (c *Census) Add(key, value []byte) error {
	_, tombstone, err := c.rows.decode(key, value)
	if err != nil {
		return fmt.Errorf("%w (%w)", ErrUnreadable, err)
	}
	if len(c.rows.kv.Key) == 0 {
		c.keyless = true
		return nil
	}
	entry := maphash.Bytes(c.seed, c.rows.kv.Key)<<entryFlagBits | entryUsed
	if !tombstone {
		entry |= entryExists
	}
	if c.waiting = append(c.waiting, entry); len(c.waiting) == censusBatch {
		c.flush()
	}
	return nil
}

// flush moves the waiting entries into the table, which it enlarges first if it is more than half full.
func (c *Census) flush() {
	if old := c.table; 2*(c.entries+len(c.waiting)) > len(old) {
		c.table, c.entries, c.keys = make([]uint64, 2*len(old)), 0, 0
		c.insert(old)
	}
	c.insert(c.waiting)
	c.waiting = c.waiting[:0]
}

func (c *Census) insert(entries []uint64) {
	mask := uint64(len(c.table) - 1)
	for _, entry := range entries {
		if entry == 0 {
			continue
		}
		at := entry >> entryFlagBits & mask
		for c.table[at] != 0 && c.table[at]|entryExists != entry|entryExists {
			at = (at + 1) & mask
		}
		if c.table[at] == 0 {
			c.entries++
		}
		c.keys += int(entry&entryExists) - int(c.table[at]&entryExists)
		c.table[at] = entry
	}
}

// Revision returns the main revision of the last row, or 0.
func (c *Census) Revision() int64 { return c.rows.last.Main }

// Keys returns the number of keys.
func (c *Census) Keys() int {
	c.flush()
	return c.keys
}

// Keyless reports whether a row has no key, like the one that a revision bump stores.
func (c *Census) Keyless() bool { return c.keyless }
