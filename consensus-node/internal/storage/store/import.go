package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Import describes how to convert a Foreign database.
type Import struct {
	// Row returns the value to store for a row outside the revision bucket, and whether to keep the row. An error
	// aborts the import and is returned.
	Row func(bucket string, key, value []byte) (stored []byte, keep bool, err error)
	// End returns additional rows to write after all source rows.
	End func() []Row
	// Index, Term and ConfState describe the snapshot record that the new log starts with. If ConfState is
	// nil, the source's rows for them and for the storage version are kept.
	Index, Term uint64
	ConfState   *raftpb.ConfState
	// Expand stores all values plain. Otherwise they are compressed if the source has compressed ones, which
	// raises the feature level.
	Expand bool
	// Verbatim keeps compressed values as the source stores them, so that they take no more space.
	Verbatim bool
	// MapBytes is the minimum mmap size while writing; 0 maps only what the file needs.
	MapBytes int
}

// Imported describes the result of an import.
type Imported struct {
	// Keys is the number of keys.
	Keys int
	// Lost lists the values that could not be expanded, and were stored as deletions. They abort the import unless
	// the operator has accepted the file; see Foreign.CheckValues.
	Lost []LostValue
	// QuotaNeeded is as Store.QuotaNeeded for the new database.
	QuotaNeeded int64
}

// importBatchBytes limits the size of one import transaction.
const importBatchBytes = 8 << 20

// Import durably writes the rows to a new Holdfast database at path, omitting the source's Holdfast
// buckets and free pages. It returns ErrUnreadable for a corrupt source, an error from ctx or im.Row,
// or an os error for the new file. The new file is not removed on error.
func (f *Foreign) Import(ctx context.Context, path string, im Import) (Imported, error) {
	result, err := f.importOnce(ctx, path, im)
	if !errors.Is(err, errOutgrown) {
		return result, err
	}
	if err := os.Remove(path); err != nil {
		return Imported{}, err
	}
	im.Verbatim = true
	return f.importOnce(ctx, path, im)
}

func (f *Foreign) importOnce(ctx context.Context, path string, im Import) (Imported, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return Imported{}, err
	}
	w := &importer{source: f, file: file, seal: initialSeal()}
	err = f.view(func(tx *bbolt.Tx) error { return w.run(ctx, tx, im) })
	if w.tx != nil {
		err = errors.Join(err, w.tx.Rollback())
	}
	if w.db != nil {
		err = errors.Join(err, w.db.Close())
	}
	if err == nil {
		err = errors.Join(file.Sync(), syncDir(path))
	}
	return w.result, errors.Join(err, file.Close())
}

// importer writes the new database. It builds the pages of plain revisions directly, and writes all other rows in
// transactions of bounded size.
type importer struct {
	source *Foreign
	result Imported

	file  *os.File
	db    *bbolt.DB // nil until the plain revisions are in file
	tx    *bbolt.Tx // nil between transactions
	bytes int
	seal  seal

	rewriter  *delta.Rewriter // nil to store plain rows
	revisions *revisionWriter // of tx
	// verbatim, if not nil, has the rows to store. Otherwise the rewriter may store bytesLeft more.
	verbatim  *finder
	bytesLeft int64
}

func (w *importer) run(ctx context.Context, source *bbolt.Tx, im Import) error {
	writeRevisions := w.buildPlain
	if !im.Expand && source.Bucket([]byte(schema.OwnBaseUses)) != nil {
		writeRevisions = w.compress
	}
	if err := writeRevisions(ctx, source, im); err != nil {
		return err
	}
	err := source.ForEach(func(name []byte, _ *bbolt.Bucket) error {
		bucket := string(name)
		if bucket == schema.Key || strings.HasPrefix(bucket, OwnPrefix) {
			return ctx.Err()
		}
		return scanBucket(source, bucket, func(key, value []byte) error {
			stored, keep, err := im.Row(bucket, key, value)
			if err != nil || !keep {
				return err
			}
			return w.put(bucket, key, stored, delta.Origin{})
		})
	})
	if err != nil {
		return err
	}
	return w.end(im)
}

// buildPlain creates the database with the plain revisions of source.
func (w *importer) buildPlain(ctx context.Context, source *bbolt.Tx, im Import) error {
	builder := boltfile.NewBuilder(&syncingFile{file: w.file}, fillPercent)
	err := w.readRevisions(ctx, source, func(key, value []byte, _ delta.Origin) error {
		w.seal.add(schema.Key, key, value)
		return builder.Add(key, value)
	})
	if err != nil {
		return err
	}
	if err := builder.Finish(schema.Key); err != nil {
		return err
	}
	return w.open(im)
}

// syncingFile syncs a file after every importBatchBytes. Unwritten pages count toward a container's memory limit,
// and cannot be reclaimed.
type syncingFile struct {
	file     *os.File
	unsynced int
}

func (f *syncingFile) WriteAt(data []byte, offset int64) (int, error) {
	n, err := f.file.WriteAt(data, offset)
	if f.unsynced += n; err == nil && f.unsynced >= importBatchBytes {
		f.unsynced = 0
		err = f.file.Sync()
	}
	return n, err
}

// compress creates the database with the compressed revisions of source. It inserts them one by one, because the
// encoder looks up the rows that it has stored.
func (w *importer) compress(ctx context.Context, source *bbolt.Tx, im Import) error {
	var e encoder
	e.followPermissions(source)
	w.rewriter = delta.NewRewriter(&e.Encoder)
	w.bytesLeft = rewrittenBytesMax(source)
	if im.Verbatim {
		w.verbatim = new(newFinder(source))
	}
	if err := w.open(im); err != nil {
		return err
	}
	return w.readRevisions(ctx, source, func(key, value []byte, origin delta.Origin) error {
		return w.put(schema.Key, key, value, origin)
	})
}

// open opens the new file with bbolt, and adds what every database has.
func (w *importer) open(im Import) (err error) {
	w.db, err = bbolt.Open(w.file.Name(), 0o600, &bbolt.Options{
		Timeout: DefaultLockTimeout, NoSync: true, FreelistType: bbolt.FreelistMapType, InitialMmapSize: im.MapBytes,
	})
	if err != nil {
		return err
	}
	return w.db.Update(initialize)
}

// readRevisions passes each revision of source to write, in plain form and validated. The key and value are valid
// as long as source.
func (w *importer) readRevisions(
	ctx context.Context, source *bbolt.Tx, write func(key, value []byte, origin delta.Origin) error,
) error {
	rows, census := newSourceRows(source), NewCensus()
	err := scanBucket(source, schema.Key, func(key, row []byte) error {
		value, origin, err := rows.read(key, row)
		if err != nil {
			if err := w.checkLost(source); err != nil {
				return err
			}
			key, value = replacementOfLost(key, row)
		}
		if err := cmp.Or(ctx.Err(), census.Add(key, value)); err != nil {
			return err
		}
		return write(key, value, origin)
	})
	w.result.Keys = census.Keys()
	return err
}

// checkLost returns an error unless the import may continue without the lost values of source.
func (w *importer) checkLost(source *bbolt.Tx) (err error) {
	if w.result.Lost == nil {
		w.result.Lost, err = w.source.checkValues(source)
	}
	return err
}

// end writes the rows that follow the source's, and the seal.
func (w *importer) end(im Import) error {
	rows := im.End()
	if im.ConfState != nil {
		rows = append(rows, numberRow(schema.MetaConsistentIndex, im.Index), numberRow(keyTerm, im.Term),
			confStateRow(im.ConfState),
			Row{Bucket: schema.Meta, Key: []byte(keyStorageVersion), Value: []byte(storageVersion)})
	}
	if w.rewriter != nil {
		rows = append(rows,
			Row{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: feature.Compression.Row()})
	}
	for _, row := range rows {
		if err := w.put(row.Bucket, row.Key, row.Value, delta.Origin{}); err != nil {
			return err
		}
	}
	if err := w.commit(); err != nil {
		return err
	}
	if err := w.db.Update(w.seal.write); err != nil {
		return err
	}
	return w.db.View(func(tx *bbolt.Tx) error {
		w.result.QuotaNeeded = quotaMin(w.db, sizeInUse(tx)) + restartBytes
		return nil
	})
}

// put adds a row to a bucket. origin matters only for a revision.
func (w *importer) put(bucket string, key, value []byte, origin delta.Origin) error {
	if w.tx == nil {
		tx, err := w.db.Begin(true)
		if err != nil {
			return err
		}
		w.tx, w.revisions = tx, newRevisionWriter(tx, &w.seal.Sum)
	}
	b, err := w.tx.CreateBucketIfNotExists([]byte(bucket))
	if err != nil {
		return err
	}
	b.FillPercent = fillPercent // rows come in order
	w.seal.advance(bucket, key, value)
	switch {
	case bucket != schema.Key:
		err = w.seal.Sum.write(b.Cursor(), &Row{Bucket: bucket, Key: key, Value: value})
	case w.verbatim != nil:
		err = w.revisions.keep(key, value, w.verbatim)
	default:
		saved := w.revisions.saved
		err = w.revisions.copy(key, value, origin, w.rewriter)
		w.bytesLeft -= int64(len(value)) - (w.revisions.saved - saved)
		if w.rewriter != nil && w.bytesLeft < 0 {
			return errOutgrown
		}
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", ErrUnreadable, err) // invalid key
	}
	if w.bytes += len(key) + len(value); w.bytes >= importBatchBytes {
		return w.commit()
	}
	return nil
}

// commit commits the open transaction. If Commit panics, as it does on rows of a corrupt source,
// w.tx stays set so that it can be rolled back; otherwise the database could not be closed.
func (w *importer) commit() error {
	if w.tx == nil {
		return nil
	}
	if err := w.revisions.finish(); err != nil {
		return err
	}
	err := w.tx.Commit()
	w.tx, w.bytes = nil, 0
	return err
}
