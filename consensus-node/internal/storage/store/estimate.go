package store

import (
	"cmp"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// An estimate reads sampleRuns runs of consecutive rows, each of up to sampleRunBytes in plain form.
const (
	sampleRuns     = 16
	sampleRunBytes = 1 << 20
)

// sample calls fn for runs of committed rows that are spread over all revisions.
func (b *base) sample(fn func(rev mvcc.Revision, key, row []byte) error) error {
	from, left := mvcc.Revision{}, 0
	add := func(rev mvcc.Revision, _ bool, key, row []byte) error {
		if from = rev; left <= 0 {
			return errStop
		}
		left -= compressed.Size(row) + recordOverhead
		return fn(rev, key, row)
	}
	for run := int64(sampleRuns); run > 0; run-- {
		left = sampleRunBytes
		if err := b.scan(from, lastRevision(), add); !errors.Is(err, errStop) {
			return err
		}
		from = mvcc.Revision{Main: from.Main + 1 + (b.seal.Revision-from.Main)/run}
	}
	return nil
}

// EstimateCompression returns the share of their plain size that the committed rows would keep if they were compressed.
// It compresses a sample, which takes up to about 100 ms. It returns ErrClosed or ErrCorrupt on failure.
func (s *Store) EstimateCompression() (share float64, err error) {
	r, err := s.Reader()
	if err != nil {
		return 0, err
	}
	defer r.Close()
	var plainBytes, storedBytes int
	var scratch []byte
	b, bases := r.v.base, map[compressed.Revision][]byte{}
	var e encoder // any user may ask for the result, so it must not depend on bases with other readers either
	damage := b.guard(func() {
		err = b.file.db.View(func(tx *bbolt.Tx) error { e.followPermissions(tx); return nil })
	})
	if err := cmp.Or(damage, err); err != nil {
		return 0, err
	}
	find := func(rev compressed.Revision) []byte { return bases[rev] }
	err = b.sample(func(rev mvcc.Revision, key, row []byte) (err error) {
		if scratch, err = b.expand(scratch[:0], row); err != nil {
			return err
		}
		stored, base := e.Encode(compressed.Revision(rev), scratch, find)
		if base == (compressed.Revision{}) {
			bases[compressed.Revision(rev)] = row
		}
		overhead := len(key) + elementOverhead
		plainBytes, storedBytes = plainBytes+len(scratch)+overhead, storedBytes+len(stored)+overhead
		return nil
	})
	return float64(storedBytes+1) / float64(plainBytes+1), err
}

// CopySize returns the expected size of the database after Defragment, which expands the values unless the Store is
// Compressing. It does not anticipate a gain. For an expansion it reads a sample, which takes a few milliseconds.
func (s *Store) CopySize() int64 {
	inUse, saved := s.SizeInUse(), s.Saved()
	if s.Compressing() || saved <= 0 {
		return inUse
	}
	return inUse + int64(float64(saved)*s.pageFactor())
}

// pageFactor returns how many bytes of pages the plain rows take for each of their own bytes. That is between 1 and
// about 2, depending on how their sizes fit into pages.
func (s *Store) pageFactor() float64 {
	r, err := s.Reader()
	if err != nil {
		return 1
	}
	defer r.Close()
	b := r.v.base
	leaves, rowBytes := leafPacker{pageBytes: b.file.db.Info().PageSize}, 0
	_ = b.sample(func(_ mvcc.Revision, key, row []byte) error { // after an error, the sample is only smaller
		size := len(key) + compressed.Size(row) + elementOverhead
		leaves.add(size)
		rowBytes += size
		return nil
	})
	return float64(leaves.bytes()+1) / float64(rowBytes+1)
}

// leafPacker computes the pages that bbolt fills with rows that are appended to a bucket.
type leafPacker struct {
	pageBytes int
	// fullBytes is the size of the finished leaves. The last leaf has lastRows rows of lastBytes in total.
	fullBytes, lastRows, lastBytes int
}

// bbolt starts each leaf with a header of leafHeaderBytes, and puts at least leafRowsMin rows into it.
const (
	leafHeaderBytes = 16
	leafRowsMin     = 2
)

func (p *leafPacker) add(rowBytes int) {
	if p.lastRows >= leafRowsMin && float64(leafHeaderBytes+p.lastBytes+rowBytes) > fillPercent*float64(p.pageBytes) {
		p.fullBytes, p.lastRows, p.lastBytes = p.bytes(), 0, 0
	}
	p.lastRows, p.lastBytes = p.lastRows+1, p.lastBytes+rowBytes
}

func (p *leafPacker) bytes() int {
	return p.fullBytes + (leafHeaderBytes+p.lastBytes+p.pageBytes-1)/p.pageBytes*p.pageBytes
}
