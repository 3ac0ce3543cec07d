package store

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Limits of one Scrub call in the revision bucket, during which commits wait.
const (
	scrubBytes = 256 << 10
	scrubTime  = 5 * time.Millisecond
)

// scrub is the progress of one pass over the revisions that were stored when it began. Each step reads another
// transaction, so commits subtract the revisions that they delete from the part that is still unread.
type scrub struct {
	// The unread keys are those in [next, end). end is nil between passes.
	next, end []byte
	// unread is the checksum that they must have.
	unread revisionSum
	// buffers are kept during a pass. Otherwise its garbage would keep the process from counting as idle.
	buffers boltfile.Buffers
}

// drop records that a commit deletes a revision.
func (p *scrub) drop(key, value []byte) {
	if p.isUnread(key) {
		p.unread.remove(key, value)
	}
}

// replace records that a commit stores a revision in another form.
func (p *scrub) replace(key, before, after []byte) {
	if p.isUnread(key) {
		p.unread.remove(key, before)
		p.unread.add(key, after)
	}
}

func (p *scrub) isUnread(key []byte) bool {
	return bytes.Compare(p.next, key) <= 0 && bytes.Compare(key, p.end) < 0
}

// Scrub does one step of a pass that compares the database with its checksum, and holds no transaction between
// steps. It returns the number of bytes checked, and whether the pass is complete, which updates Verified. The next
// call then begins another. It does nothing while a commit is running.
//
// It returns ErrClosed or the error of Damage.
func (s *Store) Scrub() (checked int, complete bool, err error) {
	if !s.commitMu.TryLock() { // a commit may wait for disk space indefinitely
		return 0, false, nil
	}
	r, err := s.Reader()
	if err != nil {
		s.commitMu.Unlock()
		return 0, false, err
	}
	defer r.Close()
	b := r.v.base
	if err = b.file.knownDamage(); err == nil {
		checked, complete, err = b.scrubRevisions()
	}
	s.commitMu.Unlock()
	if !complete {
		return checked, false, err
	}
	rest, err := b.scrubOthers()
	if err == nil {
		b.file.verified.Store(new(time.Now()))
	}
	return checked + rest, err == nil, err
}

// scrubRevisions checks the next revisions. The caller holds commitMu, and b is the latest committed state.
func (b *base) scrubRevisions() (checked int, complete bool, err error) {
	p, began := &b.file.scrub, time.Now()
	if p.end == nil {
		*p = scrub{end: mvcc.AppendBucketKey(nil, mvcc.Revision{Main: b.seal.Revision + 1}, false), unread: b.seal.Sum.Revisions}
	}
	complete = true
	file := struct{ io.ReaderAt }{b.file.handle} // no readahead, which would fetch more than a step reads
	err = p.buffers.VisitBucketFrom(file, b.tx, schema.Key, p.next, func(key, value []byte) error {
		if bytes.Compare(key, p.end) >= 0 {
			return errStop
		}
		if checked >= scrubBytes || checked > 0 && time.Since(began) >= scrubTime {
			p.next, complete = bytes.Clone(key), false
			return errStop
		}
		p.unread.remove(key, value)
		checked += len(key) + len(value)
		return nil
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	if err == nil && !complete {
		return checked, false, nil
	}
	left := checksum{Revisions: p.unread}
	*p = scrub{}
	if err == nil {
		err = left.compare(checksum{})
	}
	if err != nil {
		return checked, false, b.file.markDamaged(err)
	}
	return checked, true, nil
}

// scrubOthers checks all other buckets, which are small enough for one step.
func (b *base) scrubOthers() (checked int, err error) {
	a := newAudit(b.file.handle, b.tx)
	a.found.Sum.Revisions = b.seal.Sum.Revisions
	err = checkOtherBuckets(b.file.handle, b.tx, func(bucket string, key, value []byte) error {
		checked += len(key) + len(value)
		a.add(bucket, key, value)
		return nil
	})
	if err == nil {
		err = b.compare(a)
	}
	if err != nil {
		return checked, b.file.markDamaged(err)
	}
	return checked, nil
}
