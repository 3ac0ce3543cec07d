package wire

import (
	"slices"
	"sort"
)

// Parts is an encoding that consists of several slices.
type Parts [][]byte

// Size returns the total length of the slices.
func (p Parts) Size() (bytes int) {
	for _, part := range p {
		bytes += len(part)
	}
	return bytes
}

// borrowed is a value that belongs into the encoding of Events, and has not been copied there.
type borrowed struct {
	value []byte
	// at is the index in Events.data before which the value belongs, and end its end offset in the complete encoding.
	at, end int
}

// appendValue copies a value to the end of the encoding, or borrows it if it is larger than copiedMax.
func (e *Events) appendValue(value []byte, copiedMax int) {
	if len(value) <= copiedMax {
		e.data = append(e.data, value...)
		return
	}
	e.borrowed = append(e.borrowed, borrowed{value, len(e.data), e.end() + len(value)})
}

// end returns the size of the complete encoding.
func (e *Events) end() int { return len(e.data) + e.borrowedBytes(len(e.borrowed)) }

// borrowedBytes returns the size of the first n borrowed values.
func (e *Events) borrowedBytes(n int) int {
	if n == 0 {
		return 0
	}
	return e.borrowed[n-1].end - e.borrowed[n-1].at
}

// appendRange appends the slices of the encoding between two offsets, which must be boundaries of events.
func (e *Events) appendRange(parts Parts, start, end int) Parts {
	n := sort.Search(len(e.borrowed), func(i int) bool { return e.borrowed[i].end > start })
	at := start - e.borrowedBytes(n)
	for ; n < len(e.borrowed) && e.borrowed[n].end <= end; n++ {
		parts = append(parts, e.data[at:e.borrowed[n].at], e.borrowed[n].value)
		at = e.borrowed[n].at
	}
	if rest := e.data[at : end-e.borrowedBytes(n)]; len(rest) > 0 {
		parts = append(parts, rest)
	}
	return parts
}

// joined is like appendRange, but returns one slice.
func (e *Events) joined(start, end int) []byte {
	if e.borrowed == nil {
		return e.data[start:end]
	}
	return slices.Concat(e.appendRange(nil, start, end)...)
}
