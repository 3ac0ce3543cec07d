package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// fillPercent packs the revision bucket tightly, because new keys are only appended.
const fillPercent = 0.9

// slowCommit is the duration at which a commit is logged as slow.
const slowCommit = time.Second

// The slices that collect one commit's records and rows start with the previous commit's sizes, within
// these limits, to avoid reallocation.
const (
	recordsMin = 64
	recordsMax = 16 << 10
)

func newGeneration(lastRecords, lastRows int) *generation {
	n := min(max(lastRecords, recordsMin), recordsMax)
	return &generation{recs: make([]record, 0, n), rows: make([]Row, 0, min(lastRows, recordsMax))}
}

// run commits until the Store is closed or fails.
func (s *Store) run() {
	defer close(s.stopped)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait, end := s.due()
		switch {
		case end:
			return
		case wait <= 0:
			if err := s.commit(); err != nil {
				s.fail(err)
				return
			}
			continue
		}
		timer.Reset(wait)
		select {
		case <-s.kick:
		case <-timer.C:
		}
	}
}

// idle is the committer's sleep time when nothing is pending.
const idle = time.Hour

// due returns how long the committer may wait before the next commit, and whether it should exit.
func (s *Store) due() (wait time.Duration, end bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.cur
	switch {
	case s.err != nil:
		return 0, true
	case g.seq == 0:
		return idle, s.closing
	case s.closing, s.urgent > s.done, s.full(g):
		return 0, false
	case s.quiet(g):
		return time.Until(s.slot(g.since.Add(QuietInterval - s.opts.CommitInterval))), false
	}
	return time.Until(s.slot(g.since)), false
}

// slot returns this store's first scheduled commit time later than after. Those times are the multiples of
// CommitInterval plus the offset from SetCommitSlot.
func (s *Store) slot(after time.Time) time.Time {
	interval := int64(s.opts.CommitInterval)
	past := (after.UnixNano() - s.commitSlot.Load()) % interval
	if past < 0 { // the clock is close to the Unix epoch
		past += interval
	}
	return after.Add(time.Duration(interval - past))
}

// SetCommitSlot staggers timed commits across replicas: this store, replica number (from 0) out of "of",
// commits number/of of the way into each CommitInterval. If the replicas' clocks agree, their commits are
// spread evenly over CommitInterval, so most replicas are not committing at any given time. It may be called
// at any time.
func (s *Store) SetCommitSlot(number, of int) {
	s.commitSlot.Store(int64(s.opts.CommitInterval) / int64(max(of, 1)) * int64(number))
}

// CommitSlot returns the offset of this store's timed commits from the multiples of CommitInterval.
func (s *Store) CommitSlot() time.Duration { return time.Duration(s.commitSlot.Load()) }

// quiet reports whether the pending changes g are too few for a commit of their own. A compaction or a change of the
// members never is, because operators check the size or copy the file next.
func (s *Store) quiet(g *generation) bool {
	return g.count < s.opts.QuietOps && g.grows < quietBytes && g.drops.empty() && g.conf == nil
}

// full reports whether the pending changes g should be committed early because of their size.
func (s *Store) full(g *generation) bool {
	return g.count >= s.opts.CommitOps || g.bytes >= s.opts.CommitBytes || s.Pressure() >= 1
}

// commit writes everything applied so far and publishes it as committed.
func (s *Store) commit() error {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.mu.Lock()
	g, last := s.cur, s.base.Load()
	if g.seq == 0 || s.err != nil { // an install came first, or the Store failed
		defer s.mu.Unlock()
		return s.err
	}
	// Readers need no new view yet: the published one holds the same records, as cur instead of frozen.
	s.frozen, s.cur = g, newGeneration(len(g.recs), len(g.rows))
	s.mu.Unlock()

	start := time.Now()
	times, sums, err := s.writeRetrying(last, g)
	if err != nil {
		return fmt.Errorf("commit up to index %d to %s: %w", g.index, s.path, err)
	}
	took := time.Since(start)
	if s.opts.ObserveCommit != nil {
		times.Whole = took
		s.opts.ObserveCommit(times)
	}
	if took >= slowCommit {
		s.opts.Logger.Warn("slow database commit", slog.Duration("took", took),
			slog.Int("operations", g.count), slog.Int("bytes", g.bytes))
	}
	if s.notes != nil {
		s.notes.add(g, sums.dropped)
	}
	s.observeShrinkage(g, sums.saved)
	s.encoderSize.Store(last.file.encoder.MemoryBytes())
	b, err := openBase(last.file, last.generation+1)
	if err != nil {
		return fmt.Errorf("after commit to %s: %w", s.path, err)
	}
	b.seal, b.file.scrub = sums.seal, sums.scrub
	s.replaceBase(b, g)
	s.opts.OnDurable(b.meta.Index)
	return nil
}

// replaceBase switches new Readers to the read transaction b, which includes the just committed changes g.
func (s *Store) replaceBase(b *base, g *generation) {
	s.mu.Lock()
	// Reduce the pending size first, so that a caller adding Pending and SizeInUse never counts g
	// twice.
	s.bytes.Add(-int64(g.bytes))
	s.grows.Add(-int64(g.grows))
	old := s.base.Swap(b)
	s.frozen, s.done = nil, g.seq
	s.publish()
	s.broadcast()
	s.mu.Unlock()
	old.release() // after publish, so a Reader that fails to acquire old finds the new view
}

// fail records a fatal error and stops the Store.
func (s *Store) fail(err error) {
	s.opts.Logger.Error("database commit failed", slog.Any("error", err))
	s.mu.Lock()
	first := s.err == nil
	if first {
		s.err = err
		s.broadcast()
		s.wake() // stop the committer if the failure happened elsewhere
	}
	s.mu.Unlock()
	if first {
		s.opts.OnFailure(err)
	}
}

// CommitTimes holds the total duration of a commit and the time bbolt spent merging pages
// (Rebalance), laying out new pages (Spill), and writing and syncing them (Write).
type CommitTimes struct{ Whole, Rebalance, Spill, Write time.Duration }

// checksums is what a commit updates besides the file. A commit that fails must leave it unchanged.
type checksums struct {
	seal  seal
	scrub scrub
	// dropped lists the deleted revisions if it is not nil, and saved is what compression saved on the new ones.
	dropped []dropped
	saved   int64
}

// write commits the pending changes g in one fsynced transaction and returns the new checksums. b must be the latest
// committed state. The caller sets times.Whole.
func (s *Store) write(b *base, g *generation) (times CommitTimes, sums checksums, err error) {
	sums = checksums{seal: b.seal, scrub: b.file.scrub}
	if s.notes != nil {
		sums.dropped = []dropped{}
	}
	if damage := b.guard(func() { times, err = s.transact(b.file, g, b.tx.ID(), &sums) }); damage != nil {
		return times, sums, damage
	}
	return times, sums, err
}

// transact commits the pending changes g to f in the bbolt transaction that follows lastTx, and updates sums.
func (s *Store) transact(f *file, g *generation, lastTx int, sums *checksums) (times CommitTimes, err error) {
	tx, err := f.db.Begin(true)
	if err != nil {
		return times, err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	if err := f.checkFollows(tx, lastTx); err != nil {
		return times, err
	}
	f.drops(!g.drops.empty())
	if err := writeRows(tx, g.rows, &sums.seal.Sum); err != nil { // first, because they may raise the feature level
		return times, err
	}
	var encoder *delta.Encoder
	if s.opts.Compress && allowsCompression(tx) {
		f.encoder.followPermissions(tx)
		encoder = &f.encoder.Encoder
	}
	revisions := newRevisionWriter(tx, &sums.seal.Sum)
	if err := writeRevisions(revisions, encoder, &g.segment, sums); err != nil {
		return times, fmt.Errorf("bucket %s: %w", schema.Key, err)
	}
	if err := s.releaseBases(tx, g, sums); err != nil {
		return times, fmt.Errorf("bucket %s: %w", schema.OwnBases, err)
	}
	if err := writeProgress(tx, g, &sums.seal); err != nil {
		return times, err
	}
	err = host.Current().Sync(tx.Commit)
	if errors.Is(err, berrors.ErrMaxSizeReached) {
		err = fmt.Errorf("%w: the file has outgrown its memory map; restart the member to enlarge it", err)
	}
	stats := tx.Stats()
	return CommitTimes{Rebalance: stats.GetRebalanceTime(), Spill: stats.GetSpillTime(), Write: stats.GetWriteTime()}, err
}

// checkFollows returns ErrCorrupt unless tx is the transaction after lastTx. bbolt falls back to the older meta page
// if the newer one is damaged, and writing on top of that would silently drop the last commit.
func (f *file) checkFollows(tx *bbolt.Tx, lastTx int) error {
	if tx.ID() == lastTx+1 {
		return nil
	}
	return f.markDamaged(fmt.Errorf("the meta page of transaction %d is lost: the file no longer shows the last commit", lastTx))
}

// yieldEvery is the number of deleted revisions or written rows after which the committer yields the CPU.
// With few CPUs, a large commit would otherwise delay other goroutines for its whole duration. The committer
// does not yield while it writes new revisions, because Apply may be waiting for capacity.
const yieldEvery = 128

// writeRevisions writes the new revisions in s and deletes those that compaction has dropped. A revision that
// was dropped before being committed is never written.
func writeRevisions(w *revisionWriter, encoder *delta.Encoder, s *segment, sums *checksums) error {
	var buf [bucketKeyLen + 1]byte
	drops := !s.drops.empty()
	for i := range s.recs {
		r := &s.recs[i]
		if drops && s.drops.has(r.rev) {
			continue
		}
		if err := w.put(mvcc.AppendBucketKey(buf[:0], r.rev, r.tombstone), r.data, encoder); err != nil {
			return err
		}
		sums.seal.Revision = max(sums.seal.Revision, r.rev.Main)
	}
	sums.saved = w.saved
	for i, d := range s.drops.sorted() {
		if len(s.recs) > 0 && !d.Rev.Less(s.recs[0].rev) {
			break
		}
		if i%yieldEvery == yieldEvery-1 {
			runtime.Gosched()
		}
		key := mvcc.AppendBucketKey(buf[:0], d.Rev, d.Tombstone)
		row, err := w.drop(key)
		if err != nil {
			return err
		}
		if row == nil {
			continue
		}
		sums.scrub.drop(key, row)
		if sums.dropped != nil {
			sums.dropped = append(sums.dropped, dropped{d, uint32(revisionChecksum(key, row).Rows)})
		}
	}
	return w.finish()
}

// writeRows writes rows and updates sum, looking up the bucket once for each run of rows in the same bucket. A run
// may have thousands of rows.
func writeRows(tx *bbolt.Tx, rows []Row, sum *checksum) error {
	for i := 0; i < len(rows); {
		n := i + 1
		for n < len(rows) && rows[n].Bucket == rows[i].Bucket {
			n++
		}
		bucket, err := tx.CreateBucketIfNotExists([]byte(rows[i].Bucket))
		if err == nil {
			err = writeBucket(bucket, rows[i:n], sum)
		}
		if err != nil {
			return fmt.Errorf("bucket %s: %w", rows[i].Bucket, err)
		}
		i = n
	}
	return nil
}

// writeBucket writes rows to bucket. It skips a row that the next one replaces.
func writeBucket(bucket *bbolt.Bucket, rows []Row, sum *checksum) error {
	cursor := bucket.Cursor()
	for i := range rows {
		if i%yieldEvery == yieldEvery-1 {
			runtime.Gosched()
		}
		if i+1 < len(rows) && bytes.Equal(rows[i].Key, rows[i+1].Key) {
			continue
		}
		if err := sum.write(cursor, &rows[i]); err != nil {
			return err
		}
	}
	return nil
}

// writeProgress stores the index, term and ConfState of the transaction's last entry, and then the seal.
func writeProgress(tx *bbolt.Tx, g *generation, s *seal) error {
	rows := []Row{numberRow(schema.MetaConsistentIndex, g.index)}
	if g.term > 0 {
		rows = append(rows, numberRow(keyTerm, g.term))
	}
	if g.conf != nil {
		rows = append(rows, confStateRow(g.conf))
	}
	if err := writeRows(tx, rows, &s.Sum); err != nil {
		return err
	}
	s.Index = g.index
	return s.write(tx)
}

func numberRow(key string, number uint64) Row {
	return Row{Bucket: schema.Meta, Key: []byte(key), Value: binary.BigEndian.AppendUint64(nil, number)}
}
