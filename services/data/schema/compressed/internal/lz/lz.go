// Package lz finds the parts of new data that repeat earlier data, which is the first step of
// writing an S2 block.
package lz

import (
	"encoding/binary"
	"math/bits"
)

// Match describes the next part of the data: Literals bytes that are new, and then Length bytes that equal those Offset
// bytes before them. The two ranges may overlap.
type Match struct{ Literals, Length, Offset uint32 }

const (
	// LengthMin is the least length of a Match.
	LengthMin = 4
	// word is the number of bytes that select a table entry, and so the least length of a match with a new offset.
	word = 8
	// matchStride is the distance between the positions that are recorded within a match. They keep data that is
	// repeated often within reach after its first occurrence is too far back.
	matchStride = 16
	// The search advances by one more byte for each 1<<skipShift bytes since the last match, so that it passes
	// quickly over data that does not repeat.
	skipShift = 6
)

// Finder finds matches in a buffer, which the caller passes to each call. It is not safe for concurrent use.
type Finder struct {
	// table maps the hash of a word to a position in the buffer where it was seen. Find compares the
	// bytes, so a wrong entry only costs a match.
	table   []uint32
	matches []Match
}

// Reset forgets all positions, and makes room for 1<<tableBits of them, with at most 16 bits. Call it first.
func (f *Finder) Reset(tableBits int) {
	if cap(f.table) < 1<<tableBits {
		f.table = make([]uint32, 1<<tableBits)
	}
	f.table = f.table[:1<<tableBits]
	clear(f.table)
}

// MemoryBytes returns the memory that the Finder keeps between calls.
func (f *Finder) MemoryBytes() int {
	const entryBytes, matchBytes = 4, 12
	return cap(f.table)*entryBytes + cap(f.matches)*matchBytes
}

// Index records every stride-th position of data from start to end, so that Find can match what is there.
func (f *Finder) Index(data []byte, start, end, stride int) {
	table := f.table
	if len(table) == 0 { // also lets the compiler omit the bounds check
		return
	}
	for data = data[:end]; start+word <= len(data); start += stride {
		table[hash(load(data, start))&(len(table)-1)] = uint32(start)
	}
}

// Find returns the matches of data[start:] that repeat a part of data[floor:], and records its
// positions. The bytes after the last match are literals. offset is tried first, and must be from 0,
// for none, to start-floor. The result is valid until the next call.
func (f *Finder) Find(data []byte, floor, start, offset int) []Match {
	f.matches = f.matches[:0]
	for done := start; ; {
		var at int
		if at, offset = f.next(data, floor, done, offset); offset == 0 {
			return f.matches
		}
		end := at + LengthMin + common(data[at+LengthMin:], data[at+LengthMin-offset:])
		if at+matchStride < end {
			f.Index(data, at+matchStride, end, matchStride)
		}
		for at > done && at-offset > floor && data[at-1] == data[at-1-offset] {
			at--
		}
		match := Match{Literals: uint32(at - done), Length: uint32(end - at), Offset: uint32(offset)}
		f.matches = append(f.matches, match)
		done = end
	}
}

// next returns a position from start on that lies in a match, and the offset of that match, or 0 if it finds none.
func (f *Finder) next(data []byte, floor, start, lastOffset int) (at, offset int) {
	table := f.table
	if len(table) == 0 {
		return 0, 0
	}
	for at = start; at+word <= len(data); at += 1 + (at-start)>>skipShift {
		next := load(data, at)
		entry := &table[hash(next)&(len(table)-1)]
		seen := int(*entry)
		*entry = uint32(at)
		// The last offset matches again after a field that has changed, but has kept its length.
		if uint32(next) == uint32(load(data, at-lastOffset)) && lastOffset > 0 {
			return at, lastOffset
		}
		if seen >= floor && seen < at && next == load(data, seen) {
			return at, at - seen
		}
	}
	return 0, 0
}

func load(data []byte, at int) uint64 {
	return binary.LittleEndian.Uint64(data[at : at+word : at+word])
}

// hash returns 16 bits that depend on all of a word.
func hash(loaded uint64) int {
	const golden = 0x9e3779b97f4a7c15
	return int(loaded * golden >> 48)
}

// common returns the length of the common prefix of a and b. b must not be the shorter one.
func common(a, b []byte) (n int) {
	const chunk = 4 * word
	for b = b[:len(a)]; n+chunk <= len(a); n += chunk {
		x, y := (*[chunk]byte)(a[n:]), (*[chunk]byte)(b[n:])
		if d := load(x[:], 0) ^ load(y[:], 0); d != 0 {
			return n + bits.TrailingZeros64(d)/8
		}
		if d := load(x[:], 8) ^ load(y[:], 8); d != 0 {
			return n + 8 + bits.TrailingZeros64(d)/8
		}
		if d := load(x[:], 16) ^ load(y[:], 16); d != 0 {
			return n + 16 + bits.TrailingZeros64(d)/8
		}
		if d := load(x[:], 24) ^ load(y[:], 24); d != 0 {
			return n + 24 + bits.TrailingZeros64(d)/8
		}
	}
	for n < len(a) && a[n] == b[n] {
		n++
	}
	return n
}
