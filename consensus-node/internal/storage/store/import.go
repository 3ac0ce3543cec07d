package store

import (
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
	// Row returns the value to store for a row and whether to keep the row. An error aborts the
	// import and is returned. It must not change a revision. If the import starts over, it gets the rows again.
	Row func(bucket string, key, value []byte) (stored []byte, keep bool, err error)
	// Lost, if set, gets the values that cannot be expanded. They abort the import unless the operator
	// has accepted the file; see Foreign.CheckValues. Row then gets a deletion in place of each.
	Lost func([]LostValue)
	// End returns additional rows to write after all source rows.
	End func() []Row
	// Index, Term and ConfState describe the snapshot record that the new log starts with. If ConfState is
	// nil, the source's rows for them and for the storage version are kept.
	Index, Term uint64
	ConfState   *raftpb.ConfState
	// Expand stores all values plain. Otherwise they are compressed if the source has compressed ones, which
	// raises the feature level. Row always gets them plain.
	Expand bool
	// Verbatim keeps compressed values as the source stores them, so that they take no more space.
	Verbatim bool
	// MapBytes is the minimum mmap size while writing; 0 maps only what the file needs.
	MapBytes int
}

// importBatchBytes limits the size of one import transaction.
const importBatchBytes = 8 << 20

// Import durably writes the rows to a new Holdfast database at path, omitting the source's Holdfast
// buckets and free pages. It returns ErrUnreadable for a corrupt source, an error from im.Row, or
// an os error for the new file. The new file is not removed on error.
func (f *Foreign) Import(path string, im Import) error {
	err := f.importOnce(path, im)
	if !errors.Is(err, errOutgrown) {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	im.Verbatim = true
	return f.importOnce(path, im)
}

func (f *Foreign) importOnce(path string, im Import) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: DefaultLockTimeout, NoSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		InitialMmapSize: im.MapBytes,
	})
	if err != nil {
		return err
	}
	w := &importer{source: f, db: db, seal: initialSeal()}
	err = f.view(func(tx *bbolt.Tx) error { return w.run(tx, im) })
	if w.tx != nil {
		err = errors.Join(err, w.tx.Rollback())
	}
	if err == nil {
		err = db.Sync()
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	return syncDir(path)
}

// importer writes rows in transactions of bounded size.
type importer struct {
	source *Foreign
	// lost is nil until the first lost value, and then lists all of them.
	lost []LostValue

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

func (w *importer) run(source *bbolt.Tx, im Import) error {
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
	revisions := newSourceRows(source)
	err := forEachRow(source, func(string) error { return nil }, func(bucket string, key, value []byte) (err error) {
		if strings.HasPrefix(bucket, OwnPrefix) {
			return nil
		}
		var origin delta.Origin
		if bucket == schema.Key {
			row := value
			if value, origin, err = revisions.read(key, row); err != nil {
				if err := w.checkLost(source); err != nil {
					return err
				}
				key, value = replacementOfLost(key, row)
			}
		}
		stored, keep, err := im.Row(bucket, key, value)
		if err != nil || !keep {
			return err
		}
		return w.put(bucket, key, stored, origin)
	})
	if err != nil {
		return err
	}
	if im.Lost != nil {
		im.Lost(w.lost)
	}
	return w.end(im)
}

// checkLost returns an error unless the import may continue without the lost values of source.
func (w *importer) checkLost(source *bbolt.Tx) (err error) {
	if w.lost == nil {
		w.lost, err = w.source.checkValues(source)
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
	return w.db.Update(w.seal.write)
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
