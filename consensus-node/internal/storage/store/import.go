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
	if err := file.Close(); err != nil {
		return Imported{}, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: DefaultLockTimeout, NoSync: true, FreelistType: bbolt.FreelistMapType, InitialMmapSize: im.MapBytes,
	})
	if err != nil {
		return Imported{}, err
	}
	w := &importer{source: f, db: db, seal: initialSeal()}
	err = f.view(func(tx *bbolt.Tx) error { return w.run(ctx, tx, im) })
	if w.tx != nil {
		err = errors.Join(err, w.tx.Rollback())
	}
	if err == nil {
		err = db.Sync()
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return Imported{}, err
	}
	return w.result, syncDir(path)
}

// importer writes rows in transactions of bounded size.
type importer struct {
	source *Foreign
	result Imported

	db    *bbolt.DB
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
	if err := w.db.Update(initialize); err != nil {
		return err
	}
	if !im.Expand && source.Bucket([]byte(schema.OwnBaseUses)) != nil {
		var e encoder
		e.followPermissions(source)
		w.rewriter = delta.NewRewriter(&e.Encoder)
		w.bytesLeft = rewrittenBytesMax(source)
		if im.Verbatim {
			w.verbatim = new(newFinder(source))
		}
	}
	if err := w.putRevisions(ctx, source); err != nil {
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

// putRevisions validates and writes each revision of source.
func (w *importer) putRevisions(ctx context.Context, source *bbolt.Tx) error {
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
		return w.put(schema.Key, key, value, origin)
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
	w.seal.advance(bucket, key, value)
	var err error
	switch {
	case bucket != schema.Key:
		var b *bbolt.Bucket
		if b, err = w.tx.CreateBucketIfNotExists([]byte(bucket)); err != nil {
			return err
		}
		b.FillPercent = fillPercent // rows come in order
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
