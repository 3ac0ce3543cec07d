package mvcc

import (
	"bytes"
	"slices"
)

// record is the index's metadata for one change of a key. A tombstone has version 0 and create
// revision 0.
type record struct {
	rev     Revision
	create  int64
	version int64
}

func (r record) tombstone() bool { return r.version == 0 }

// records is a list of encoded records in revision order. Each is four numbers and a zero byte.
// Numbers contain no zero byte, so the record at any offset can be found, for a binary search.
type records []byte

// recordBytesMax is the size of the longest encoded record.
const recordBytesMax = 4*numberBytesMax + 1

// add appends a record.
func (l records) add(r record) records {
	b := make([]byte, 0, recordBytesMax)
	for _, n := range [...]int64{r.rev.Main, r.rev.Sub, r.rev.Main - r.create, r.version} {
		b = appendNumber(b, n)
	}
	return append(l, append(b, 0)...)
}

// first returns the oldest record and the others. l must not be empty.
func (l records) first() (r record, rest records) {
	var age int64
	r.rev.Main, l = cutNumber(l)
	r.rev.Sub, l = cutNumber(l)
	age, l = cutNumber(l)
	r.version, l = cutNumber(l)
	r.create = r.rev.Main - age
	return r, l[1:]
}

// last returns the newest record and the others. The record is zero if l is empty.
func (l records) last() (r record, rest records) {
	if len(l) == 0 {
		return record{}, nil
	}
	start := l.startOf(len(l) - 1)
	r, _ = l[start:].first()
	return r, l[:start]
}

// startOf returns the offset of the record that contains the given offset.
func (l records) startOf(offset int) int { return bytes.LastIndexByte(l[:offset], 0) + 1 }

// split returns the records up to revision main, and those above it.
func (l records) split(main int64) (upTo, above records) {
	low, high := 0, len(l)
	for low < high {
		middle := l.startOf((low + high) / 2)
		if r, rest := l[middle:].first(); r.rev.Main <= main {
			low = len(l) - len(rest)
		} else {
			high = middle
		}
	}
	return l[:low], l[low:]
}

// A number is stored in groups of seven bits, lowest first. The bytes before the last have the high
// bit set, as in a varint. The last byte is its group plus one, so that no byte is zero.
const (
	groupBits      = 7
	continued      = 1 << groupBits
	numberBytesMax = 10
)

func appendNumber(b []byte, number int64) []byte {
	n := uint64(number)
	for ; n >= continued-1; n >>= groupBits {
		b = append(b, byte(n)|continued)
	}
	return append(b, byte(n)+1)
}

func cutNumber(b []byte) (number int64, rest []byte) {
	i, shift := 0, uint(0)
	for ; b[i] >= continued; i, shift = i+1, shift+groupBits {
		number |= int64(b[i]-continued) << shift
	}
	return number | int64(b[i]-1)<<shift, b[i+1:]
}

// history is the changes of one key. The zero value is that of a key which is not in the index, and
// its last record counts as a tombstone.
//
// The bytes of records never change, but a successor may share their array and append past their
// end. This is safe because there is one writer and one chain of successors.
type history struct {
	records records
	last    record // the last of records
	lease   int64  // lease of last; 0 for no lease and for tombstones
}

func newHistory(l records, lease int64) history {
	last, _ := l.last()
	return history{records: l, last: last, lease: lease}
}

func (h *history) empty() bool { return len(h.records) == 0 }

// at returns the key's record as of revision main, false if the key did not
// exist then. In that case the record is the key's tombstone, or zero if the index has none.
func (h *history) at(main int64) (record, bool) {
	r := h.last
	if r.rev.Main > main {
		upTo, _ := h.records.split(main)
		r, _ = upTo.last()
	}
	return r, !r.tombstone()
}

// between calls fn in order for each record with a main revision in [from, to], until fn returns
// false.
func (h *history) between(from, to int64, fn func(record) bool) {
	for _, rest := h.records.split(from - 1); len(rest) > 0; {
		var r record
		if r, rest = rest.first(); r.rev.Main > to || !fn(r) {
			return
		}
	}
}

// ends reports whether h contains a tombstone at revision main.
func (h *history) ends(main int64) (found bool) {
	if h.last.rev.Main < main {
		return false
	}
	h.between(main, main, func(r record) bool {
		found = r.tombstone()
		return !found
	})
	return found
}

// next returns a history with the records of h followed by r. It must replace h in the index.
func (h *history) next(r record, lease int64) history {
	return history{records: h.records.add(r), last: r, lease: lease}
}

// trim returns a history without the first n bytes of the records. The remaining records are copied
// so that the old array can be freed, unless most of it is still in use: long histories are trimmed
// in many small steps.
func (h *history) trim(n int) history {
	rest := h.records[n:]
	if n >= len(rest) {
		rest = slices.Clone(rest)
	}
	return newHistory(rest, h.lease)
}
