package store

import (
	"math/bits"
	"unsafe"
)

const (
	// The memory map is divided into regions of 64 blocks.
	regionBlockBytes = 8 << 10
	regionBytes      = 64 * regionBlockBytes
	// A region is dense once rows in denseBlocks of its blocks have been read.
	denseBlocks = 12
	// regionsAhead is the number of regions that are fetched after two dense ones in a row.
	regionsAhead = 3
	// prefetchStepBytes is the size of one request, which is the most that Linux accepts by default.
	prefetchStepBytes = 128 << 10
)

// prefetcher follows the rows that one reader uses, and chooses regions to fetch from the disk as a whole.
// Each page that is not cached would otherwise cost a wait of its own.
//
// Keys that were written together are close in the file, but concurrent writers leave them out of order.
// So the prefetcher looks for dense regions and not for a sequence.
type prefetcher struct {
	recent [64]region // indexed by the region's number, modulo the length
}

type region struct {
	number    uintptr
	blocks    uint64 // one bit for each block that has been read
	requested bool
}

func (r *region) dense() bool { return bits.OnesCount64(r.blocks) >= denseBlocks }

func (p *prefetcher) slot(number uintptr) *region { return &p.recent[number%uintptr(len(p.recent))] }

// region returns the record of a region, which may replace that of another.
func (p *prefetcher) region(number uintptr) *region {
	r := p.slot(number)
	if r.number != number {
		*r = region{number: number}
	}
	return r
}

// next records the use of a row, and calls fetch with the address of each region to request, if any.
func (p *prefetcher) next(address, bytes uintptr, fetch func(address uintptr)) {
	first, end := address/regionBytes, address+bytes
	dense := p.region(first).dense()
	if !p.mark(address, end) || !dense {
		return
	}
	last := end/regionBytes + 1
	if before := p.slot(first - 1); before.number == first-1 && before.dense() {
		last = end/regionBytes + regionsAhead
	}
	for number := first; number <= last; number++ {
		if r := p.region(number); !r.requested {
			r.requested = true
			fetch(number * regionBytes)
		}
	}
}

// mark records that the addresses in [from, to) have been read, and reports whether that adds a block.
func (p *prefetcher) mark(from, to uintptr) (added bool) {
	for at := from - from%regionBlockBytes; at < to; at += regionBlockBytes {
		r, bit := p.region(at/regionBytes), uint64(1)<<(at%regionBytes/regionBlockBytes)
		added = added || r.blocks&bit == 0
		r.blocks |= bit
	}
	return added
}

// prefetchAround asks the kernel for the regions that p chooses after the use of a row.
func (f *file) prefetchAround(p *prefetcher, row []byte) {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(row))) //nolint:gosec // never converted back to a pointer
	p.next(address, uintptr(len(row)), func(start uintptr) {
		for at := start; at < start+regionBytes; at += prefetchStepBytes {
			f.prefetch(at, prefetchStepBytes)
		}
	})
}

// Readahead returns a function to call before each use of a row that Row has returned a while ago, and
// that may have left the page cache since. The function is not safe for concurrent use.
func (r *Reader) Readahead() func(row []byte) {
	var p prefetcher
	return func(row []byte) { r.v.base.file.prefetchAround(&p, row) }
}
