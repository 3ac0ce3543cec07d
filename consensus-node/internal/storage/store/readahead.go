package store

import "sync"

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
