package mvcc

import (
	"encoding/binary"
	"slices"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// packed is an immutable list of byte strings in one allocation that holds no pointers. It begins
// with the offset of each item, and the items follow without gaps. nil is the empty list.
type packed []byte

const offsetBytes = 4

// pack returns a list of n items. It calls item twice for each index.
func pack(n int, item func(i int) []byte) packed {
	size := n * offsetBytes
	for i := range n {
		size += len(item(i))
	}
	p := make(packed, n*offsetBytes, size)
	for i := range n {
		p.setOffset(i, len(p))
		p = append(p, item(i)...)
	}
	return p
}

func (p packed) len() int {
	if len(p) == 0 {
		return 0
	}
	return p.offset(0) / offsetBytes
}

func (p packed) offset(i int) int { return int(binary.LittleEndian.Uint32(p[i*offsetBytes:])) }

func (p packed) setOffset(i, offset int) {
	binary.LittleEndian.PutUint32(p[i*offsetBytes:], uint32(offset))
}

// start returns the offset of item i, or the end of the list if i is its length.
func (p packed) start(i int) int {
	if i == p.len() {
		return len(p)
	}
	return p.offset(i)
}

// at returns item i. It has no spare capacity, so an append copies it.
func (p packed) at(i int) []byte { return slices.Clip(p[p.offset(i):p.start(i+1)]) }

// replace returns a list in which items take the place of those in [from, to).
func (p packed) replace(from, to int, items ...[]byte) packed {
	count, begin, end := p.len(), p.start(from), p.start(to)
	added := len(items) - (to - from)
	size := len(p) + added*offsetBytes - (end - begin)
	for _, item := range items {
		size += len(item)
	}
	next := make(packed, (count+added)*offsetBytes, size)
	for i := range from {
		next.setOffset(i, p.offset(i)+added*offsetBytes)
	}
	next = append(next, p[count*offsetBytes:begin]...)
	for i, item := range items {
		next.setOffset(from+i, len(next))
		next = append(next, item...)
	}
	for i := to; i < count; i++ {
		next.setOffset(i+added, p.offset(i)+len(next)-end)
	}
	return append(next, p[end:]...)
}

// search returns the index of the first item from index low on that is not below key, and whether
// it equals key. Those items must be sorted.
func (p packed) search(low int, key string) (int, bool) {
	count := p.len()
	for high := count; low < high; {
		if middle := (low + high) / 2; nocopy.String(p.at(middle)) < key {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, low < count && nocopy.String(p.at(low)) == key
}
