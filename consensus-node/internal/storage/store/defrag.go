package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// copySuffix is the suffix of the copy that Defragment writes. Open removes a copy left by a crash.
const copySuffix = ".defrag"

// Pacing of Defragment.
const (
	// chunkBytes and chunkKeys limit one transaction on the copy to about a millisecond of CPU
	// time.
	chunkBytes = 256 << 10
	chunkKeys  = 500
	// While entries are being applied, the copy pauses after each chunk for chunkPauses times the
	// chunk's duration. chunkPauseMax caps the pause, because the duration includes waiting for a
	// CPU.
	chunkPauses   = 3
	chunkPauseMax = 12 * time.Millisecond
	// syncBytes is the interval between syncs of the copy. It limits the data that a log sync can
	// queue behind.
	syncBytes = 1 << 20
	// The final round starts after a round that copied less than roundBytes, or after roundsMax
	// rounds. The last roundsEager of those are not throttled, so that they can catch up with
	// writers.
	roundBytes  = 1 << 20
	roundsMax   = 8
	roundsEager = 4
)

// errReplaced means that Install replaced the file being copied.
var errReplaced = errors.New("the database was replaced while it was being copied")

// Defragment rewrites the database without its free pages while Apply, commits and Readers
// continue. Commits, but not Apply, wait while the last changes are copied and the files are
// swapped. Existing Readers and DBSnapshots keep the old file until the last one is closed. Concurrent
// calls run one at a time, and an Install restarts the copy.
//
// Every value is encoded again: compressed if the Store is Compressing, and otherwise plain. Nothing of a dropped revision
// remains. It measures the finished copy, and returns ErrExpands with the size needed if that has outgrown the quota.
//
// It needs disk space for a second copy. A crash leaves either the old or the new file intact, and
// possibly a partial copy that the next Open removes. Revisions dropped meanwhile (Batch.Drop) use
// 32 bytes of memory each until the end, so the caller should pause compaction while Defragmenting.
//
// After an error, such as ctx's error, ErrClosed, ErrCorrupt, a LostError or a full disk, the Store
// continues with the old file. The exception is a failure to make the rename durable, which is fatal like a
// failed commit.
func (s *Store) Defragment(ctx context.Context) error {
	select {
	case s.copying <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("defragment: %w", ctx.Err())
	}
	defer func() { <-s.copying }()
	began := time.Now()
	// Verify first, because a copy would hide damaged rows in well-formed pages. Verifying also commits
	// pending compaction deletes, which would otherwise leave free pages in the new file.
	if err := s.verifyCurrent(ctx); err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	if err := s.CheckLost(); err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	for {
		err := s.defragment(ctx)
		switch {
		case err == nil:
			if s.opts.ObserveDefragment != nil {
				s.opts.ObserveDefragment(time.Since(began))
			}
			return nil
		case errors.Is(err, ErrExpands): // a client gets this error, and has no use for the path
			return err
		case !errors.Is(err, errReplaced):
			return fmt.Errorf("defragment %s: %w", s.path, err)
		}
	}
}

// OpenReads returns the number of open read transactions.
func (s *Store) OpenReads() int {
	return s.currentFile().db.Stats().OpenTxN
}

// Defragmenting reports whether a Defragment is running.
func (s *Store) Defragmenting() bool { return len(s.copying) > 0 }

// notes records committed changes to data that has already been copied.
type notes struct {
	drops []dropped
	// rows are recorded only once withRows is set, when copying of the row buckets starts.
	rows     []Row
	withRows bool
}

// dropped is a deleted revision, with the CRC of its row.
type dropped struct {
	mvcc.Drop
	crc uint32
}

func (n *notes) add(g *generation, drops []dropped) {
	n.drops = append(n.drops, drops...)
	if n.withRows {
		n.rows = append(n.rows, g.rows...)
	}
}

// defragmentation is the state of one copy attempt.
type defragmentation struct {
	store *Store
	ctx   context.Context // context of the Defragment call
	temp  string
	src   *file // holds its own reference
	dst   *file
	last  mvcc.Revision // last revision copied

	rewriter *delta.Rewriter // nil to store plain rows
	// read is the checksum of the copied rows as the source has them, and written as the copy has them.
	read, written checksum
	// others is what the source's checksum says of the other buckets at the time of their copy.
	others uint64
}

func (s *Store) defragment(ctx context.Context) (err error) {
	d := &defragmentation{store: s, ctx: ctx, temp: s.path + copySuffix, last: mvcc.Revision{Sub: -1}}
	defer func() { err = d.end(err) }()
	if err := d.begin(); err != nil {
		return err
	}
	defer d.src.beginSequentialRead()()
	if err := d.copyAhead(); err != nil {
		return err
	}
	return d.finish()
}

// begin creates the empty copy and starts recording the revisions that compaction deletes from the source.
func (d *defragmentation) begin() error {
	s := d.store
	if err := d.removeCopy(); err != nil {
		return err
	}
	s.commitMu.Lock()
	err := s.mayInstall()
	if err == nil {
		d.src = s.currentFile()
		d.src.acquire()
		s.notes = &notes{}
	}
	s.commitMu.Unlock()
	if err != nil {
		return err
	}
	opts := s.opts
	opts.NoSync = true // the copy is synced explicitly
	if d.dst, err = openChecked(d.temp, max(s.Size(), s.CopySize()), opts); err != nil {
		return err
	}
	d.dst.path = s.path
	if s.Compressing() {
		d.rewriter = delta.NewRewriter(&d.dst.encoder.Encoder)
	}
	return nil
}

// end releases the source and, after an error, removes the copy.
func (d *defragmentation) end(err error) error {
	s := d.store
	s.commitMu.Lock()
	s.notes = nil
	s.commitMu.Unlock()
	if d.src != nil {
		d.src.release()
	}
	if err == nil {
		return nil
	}
	if d.dst != nil {
		d.dst.release()
	}
	return errors.Join(err, d.removeCopy())
}

func (d *defragmentation) removeCopy() error {
	if err := d.store.opts.Pins.Check(); err != nil {
		return err
	}
	return removeStale(d.temp)
}

// copyAhead copies as much as possible without blocking commits: first the revisions, in rounds that each
// reach the newest revision, then the other buckets.
func (d *defragmentation) copyAhead() error {
	for i := range roundsMax {
		copied, err := d.round(false, i < roundsMax-roundsEager)
		if err != nil {
			return err
		}
		d.store.step("round")
		if copied < roundBytes {
			break
		}
	}
	if _, err := d.round(true, true); err != nil {
		return err
	}
	d.store.step("rows")
	// Sync now to shorten the final sync, which blocks commits.
	return d.dst.db.Sync()
}

// round copies the revisions above d.last from one transaction, and the other buckets if rows is
// set. If throttled is set, the copy is throttled under write load.
func (d *defragmentation) round(rows, throttled bool) (bytes int, err error) {
	tx, err := d.snapshot(rows)
	if err != nil {
		return 0, err
	}
	defer tx.Rollback() //nolint:errcheck // read-only
	if bytes, err = d.copyRevisions(tx, throttled); err != nil || !rows {
		return bytes, err
	}
	return bytes, d.copyRows(tx)
}

// snapshot begins a read transaction on the source between two commits. If rows is set, later row
// changes are recorded.
func (d *defragmentation) snapshot(rows bool) (*bbolt.Tx, error) {
	s := d.store
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := d.mayGoOn(); err != nil {
		return nil, err
	}
	s.notes.withRows, d.others = rows, s.base.Load().seal.Sum.Others
	return d.src.db.Begin(false)
}

// mayGoOn returns an error if the copy must stop. The caller holds commitMu.
func (d *defragmentation) mayGoOn() error {
	if err := d.store.mayInstall(); err != nil {
		return err
	}
	if d.store.currentFile() != d.src {
		return errReplaced
	}
	return cmp.Or(d.src.knownDamage(), d.ctx.Err())
}

// finish blocks commits, copies the remaining changes, and replaces the file with the copy.
func (d *defragmentation) finish() error {
	s := d.store
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := d.mayGoOn(); err != nil {
		return err
	}
	start := time.Now()
	sealed, err := d.copyPause()
	if err != nil {
		return err
	}
	s.step("copied")
	if err := d.dst.db.Sync(); err != nil {
		return err
	}
	d.dst.db.NoSync = s.opts.NoSync
	s.step("synced")
	b, _, err := adopt(d.dst, s.Generation()+1)
	if err != nil {
		return err
	}
	b.seal = sealed
	d.dst.verified.Store(d.src.verified.Load())
	if err := d.check(b); err != nil {
		b.release()
		return err
	}
	if err := s.moveIntoPlace(d.temp); err != nil {
		b.release()
		return err
	}
	s.swapFile(b)
	s.opts.OnDurable(b.meta.Index)
	s.opts.Logger.Debug("database defragmented", "bytes", s.Size(), "commits_held", time.Since(start).String())
	return nil
}

// check returns an error if the finished copy b must not replace the source. The caller holds commitMu.
func (d *defragmentation) check(b *base) error {
	if want := d.store.Durable(); b.meta.Index != want {
		return fmt.Errorf("%w: the copy ends at index %d, not %d", ErrCorrupt, b.meta.Index, want)
	}
	return d.store.checkCopy(b.sizeInUse)
}

// copyPause brings the copy up to the last commit, and returns its seal. The caller holds commitMu. The recorded rows
// are all newer than the last round, so replaying them reproduces the source.
func (d *defragmentation) copyPause() (seal, error) {
	src, err := d.src.db.Begin(false)
	if err != nil {
		return seal{}, err
	}
	defer src.Rollback() //nolint:errcheck // read-only
	if _, err := d.copyRevisions(src, false); err != nil {
		return seal{}, err
	}
	tx, err := d.dst.db.Begin(true)
	if err != nil {
		return seal{}, err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	if err := errors.Join(d.dropRevisions(tx), writeRows(tx, d.store.notes.rows, &d.written)); err != nil {
		return seal{}, err
	}
	// The consistent index, term and ConfState are not recorded as rows.
	if err := src.Bucket([]byte(schema.Meta)).ForEach(tx.Bucket([]byte(schema.Meta)).Put); err != nil {
		return seal{}, err
	}
	// The copy differs from its checksum by as much as the source did, so damage after the verification still shows.
	s := d.store.base.Load().seal
	s.Sum.Revisions.Rows += d.written.Revisions.Rows - d.read.Revisions.Rows
	s.Sum.Others = d.others + d.written.Others - d.read.Others
	if err := s.write(tx); err != nil {
		return seal{}, err
	}
	return s, tx.Commit()
}

// dropRevisions deletes the revisions that were dropped from the source after they were copied.
func (d *defragmentation) dropRevisions(tx *bbolt.Tx) error {
	var buf [bucketKeyLen + 1]byte
	w := newRevisionWriter(tx, &d.written)
	for _, drop := range d.store.notes.drops {
		row, err := w.drop(mvcc.AppendBucketKey(buf[:0], drop.Rev, drop.Tombstone))
		if err != nil {
			return err
		}
		if row != nil {
			d.read.Revisions.Rows -= uint64(drop.crc)
		}
	}
	return w.finish()
}

// swapFile switches the Store to the read transaction b of the defragmented file, which has the same
// content as the current file. The caller holds commitMu.
func (s *Store) swapFile(b *base) {
	s.mu.Lock()
	old := s.base.Swap(b)
	s.publish()
	s.mu.Unlock()
	old.release()
	old.file.release()
}

func (s *Store) step(name string) {
	if s.onStep != nil {
		s.onStep(name)
	}
}
