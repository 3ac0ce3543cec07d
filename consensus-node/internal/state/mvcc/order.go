package mvcc

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
)

// ranked is an entry's index with its current sort key: the eight key bytes that follow the list's
// common prefix, padded with zeros.
type ranked struct {
	head uint64
	at   uint32
}

const headBytes = 8

// order returns the entries sorted by key. The keys are scattered in memory, so it compares
// integers and reads each key only once per eight distinguishing bytes.
func (l *entries) order() []ranked {
	list := make([]ranked, l.count)
	for i := range list {
		list[i].at = uint32(i)
	}
	l.sort(list, make([]ranked, len(list)), 0)
	return list
}

// fewRanked is the longest list that is sorted by comparing keys directly.
const fewRanked = 32

// sort sorts a list whose keys share their first from bytes. scratch must be as long as list.
func (l *entries) sort(list, scratch []ranked, from int) {
	if len(list) <= fewRanked {
		slices.SortFunc(list, func(a, b ranked) int { return strings.Compare(l.at(a.at).key, l.at(b.at).key) })
		return
	}
	common, longest := l.common(list, from)
	if common >= longest { // the keys differ only in trailing zeros
		slices.SortFunc(list, func(a, b ranked) int { return cmp.Compare(len(l.at(a.at).key), len(l.at(b.at).key)) })
		return
	}
	for i := range list {
		var head [headBytes]byte
		key := l.at(list[i].at).key
		copy(head[:], key[min(common, len(key)):])
		list[i].head = binary.BigEndian.Uint64(head[:])
	}
	sortByHead(list, scratch)
	for begin := 0; begin < len(list); {
		end := begin + 1
		for end < len(list) && list[end].head == list[begin].head {
			end++
		}
		if end-begin > 1 {
			l.sort(list[begin:end], scratch[begin:end], common+headBytes)
		}
		begin = end
	}
}

// common returns the lengths of the keys' common prefix, which is known to be at least from, and of
// the longest key. Keys shorter than from count as padded with zeros. list must not be empty.
func (l *entries) common(list []ranked, from int) (n, longest int) {
	first := l.at(list[0].at).key
	n = max(from, len(first))
	for _, r := range list {
		key := l.at(r.at).key
		longest = max(longest, len(key))
		n = min(n, max(from, len(key)))
		for i := from; i < n; i++ {
			if key[i] != first[i] {
				n = i
			}
		}
	}
	return n, longest
}

// sortByHead sorts list by head, using an LSD radix sort for long lists.
func sortByHead(list, scratch []ranked) {
	const long = 1 << 9
	if len(list) < long {
		slices.SortFunc(list, func(a, b ranked) int { return cmp.Compare(a.head, b.head) })
		return
	}
	const values = 256
	var counts [headBytes][values]uint32
	for _, r := range list {
		for digit := range counts {
			counts[digit][byte(r.head>>(8*digit))]++
		}
	}
	from, to := list, scratch
	for digit := range counts {
		places := &counts[digit]
		if places[byte(from[0].head>>(8*digit))] == uint32(len(list)) {
			continue // this byte is the same in all entries
		}
		sum := uint32(0)
		for value, count := range places {
			places[value] = sum
			sum += count
		}
		for _, r := range from {
			place := &places[byte(r.head>>(8*digit))]
			to[*place] = r
			*place++
		}
		from, to = to, from
	}
	if &from[0] != &list[0] {
		copy(list, from)
	}
}
