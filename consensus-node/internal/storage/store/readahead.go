package store

import (
	"sync"
	"unsafe"
)

// readahead counts the users that are reading the file in revision order, and so benefit from kernel
// readahead: data written together is adjacent on disk. bbolt disables readahead, which suits
// random access but makes a scan wait for the disk on every uncached page.
type readahead struct {
	mu      sync.Mutex
	readers int
	// dropping is the number of further commits for which readahead stays enabled for compaction. Only the
	// committer uses it.
	dropping int
}

// droppingCommits is the number of commits that delete no compacted revision after which a compaction is
// considered finished.
const droppingCommits = 100

// beginSequentialRead enables readahead for a sequential read until done is called.
func (f *file) beginSequentialRead() (done func()) {
	f.addSequentialReads(1)
	return func() { f.addSequentialReads(-1) }
}

func (f *file) addSequentialReads(change int) {
	f.readahead.mu.Lock()
	defer f.readahead.mu.Unlock()
	before := f.readahead.readers > 0
	f.readahead.readers += change
	if now := f.readahead.readers > 0; now != before {
		f.readAround(now)
	}
}

// drops records whether a commit drops revisions, to enable readahead during compaction.
func (f *file) drops(some bool) {
	switch {
	case some && f.readahead.dropping == 0:
		f.addSequentialReads(1)
	case !some && f.readahead.dropping == 1:
		f.addSequentialReads(-1)
	}
	if some {
		f.readahead.dropping = droppingCommits
	} else {
		f.readahead.dropping = max(0, f.readahead.dropping-1)
	}
}

const (
	// runGapBytes is the largest distance between two rows of one run.
	runGapBytes = 64 << 10
	// readaheadStepBytes is the size of one request, which is the most that Linux accepts by default.
	readaheadStepBytes = 128 << 10
	// readaheadBytesMax limits how far the requests precede the reads.
	readaheadBytesMax = 2 << 20
)

// runDetector detects a run: lookups of single rows that move forward through the file in small steps, as a read of keys that were
// written together does. The rows ahead of a run are worth fetching from the disk, because each page that is not cached
// would otherwise cost a wait of its own. A run never fetches more ahead than it has covered, so other reads cause little extra I/O.
type runDetector struct {
	// start and last are the addresses of the run's first row and of the end of its latest.
	start, last uintptr
	// requested is the end of the memory that was requested for the run.
	requested uintptr
}

// next records the lookup of a row, and returns the memory that should now be requested, which is usually none.
func (r *runDetector) next(address, bytes uintptr) (from, to uintptr) {
	if address < r.last || address-r.last > runGapBytes {
		*r = runDetector{start: address, last: address + bytes}
		return 0, 0
	}
	r.last = address + bytes
	from = max(r.requested, r.last/readaheadStepBytes*readaheadStepBytes)
	to = (r.last + min(address-r.start, readaheadBytesMax)) / readaheadStepBytes * readaheadStepBytes
	if address-r.start < readaheadStepBytes || to <= from {
		return 0, 0
	}
	r.requested = to
	return from, to
}

// readAhead asks the kernel for the pages that follow a row of the memory map, if the row continues a run.
func (f *file) readAhead(r *runDetector, row []byte) {
	from, to := r.next(uintptr(unsafe.Pointer(unsafe.SliceData(row))), uintptr(len(row))) //nolint:gosec // never converted back to a pointer
	for ; from < to; from += readaheadStepBytes {
		f.prefetch(from, readaheadStepBytes)
	}
}
