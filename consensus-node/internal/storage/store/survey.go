package store

import (
	"bytes"
	"io"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// survey is the result of checking a database before it is opened for writing.
type survey struct {
	tx       int // ID of the transaction that was checked
	pageSize int
	// seal describes the content as it should be, and sealed is set if the file has it from its last transaction.
	seal   seal
	sealed bool
	// changed is the difference between the content and the stored checksum, if there is one.
	changed error
	// edited is set if another program has changed rows without applying an entry, so that the checksum cannot verify them.
	edited bool
	// oneMeta is set if one of the meta pages is invalid.
	oneMeta bool
	// index lists the stored changes. If it is nil, a restore reads the rows again.
	index *keyIndex
	// used is the set of pages in use, if all pages were read.
	used boltfile.PageSet
	// collected is set if the database is large and all its rows were read and are valid.
	collected bool
	// skipped is set if index and the checksum of the revisions come from the index file, and the revision bucket was not read.
	skipped bool
}

// surveyFile checks the pages of the database at path, as tx sees them. It bypasses the memory map, so that an
// unreadable page is an error instead of a memory fault. It returns a *boltfile.PageError or an I/O error.
func surveyFile(path string, tx *bbolt.Tx, opts Options) (survey, error) {
	file, err := os.Open(path)
	if err != nil {
		return survey{}, err
	}
	defer file.Close()
	a := newAudit(file, tx)
	found, err := readRows(file, tx, a, opts)
	if err != nil {
		return survey{}, err
	}
	writer := lastWriterOf(tx)
	changed := a.check(writer, false)
	if changed != nil { // prefer an error that names a page
		if _, err := verify(file, tx, opts.CheckRows); err != nil {
			return survey{}, err
		}
	}
	found.seal, found.sealed, found.changed = a.found, writer == writerStore && changed == nil, applyMarkers(path, changed)
	found.edited = changed == nil && a.edited(writer)
	if found.changed != nil && a.stored != nil {
		found.seal.Sum = a.stored.Sum // so that later commits keep the difference
	}
	_, bothValid, err := boltfile.ReadMeta(file, tx.DB().Info().PageSize)
	found.oneMeta = !bothValid
	return found, err
}

// readRows passes the rows to a. For a large database it takes the revisions from the index file, if that fits.
func readRows(file *os.File, tx *bbolt.Tx, a *audit, opts Options) (survey, error) {
	large := tx.Size() >= opts.LargeBytes
	if !large || exists(file.Name()+acceptSuffix) {
		return readAllPages(file, tx, a, large)
	}
	index, sum, ok := loadIndexFile(file, tx)
	if !ok {
		return readAllPages(file, tx, a, true)
	}
	err := checkOtherBuckets(file, tx, func(bucket string, key, value []byte) error {
		a.add(bucket, key, value)
		return nil
	})
	if err != nil {
		return survey{}, err
	}
	a.found.Sum.Revisions, a.covered = sum, sum
	if keys := tx.Bucket([]byte(schema.Key)); keys != nil {
		last, _ := keys.Cursor().Last()
		rev, _, _ := mvcc.ParseBucketKey(last) // adopt reports a malformed key
		a.found.Revision = rev.Main
	}
	return survey{index: index, skipped: true}, nil
}

// collectedBlocksMax limits the memory of an index that is collected from the pages. It repeats a key for each of
// its changes, so it can be much larger than the index that is built from it.
const collectedBlocksMax = 256

// readAllPages checks every page in use. If collect is set, it also decodes the rows and fills in index.
func readAllPages(file io.ReaderAt, tx *bbolt.Tx, a *audit, collect bool) (survey, error) {
	found, rows := survey{tx: tx.ID(), pageSize: tx.DB().Info().PageSize}, newRowDecoder()
	if found.collected = collect; collect {
		found.index = &keyIndex{}
	}
	used, err := boltfile.Check(file, tx, func(bucket string, key, value []byte) error {
		a.add(bucket, key, value)
		if bucket != schema.Key || !found.collected {
			return nil
		}
		switch rev, tombstone, err := rows.decode(key, value); {
		case err != nil: // Reader.Visit reports it
			found.index, found.collected = nil, false
		case found.index == nil, len(found.index.blocks) > collectedBlocksMax:
			found.index = nil
		default:
			found.index.add(rev, tombstone, &rows.kv)
		}
		return nil
	})
	found.used = used
	return found, err
}

// checkOtherBuckets checks the pages that a start reads through the memory map if it has an index: all those
// outside the revision bucket, and the path to the last revision.
func checkOtherBuckets(file io.ReaderAt, tx *bbolt.Tx, row func(bucket string, key, value []byte) error) error {
	return boltfile.CheckExcept(file, tx, schema.Key, bytes.Repeat([]byte{0xff}, bucketKeyLen), row)
}

// rowDecoder decodes and validates the rows of the revision bucket, which it must be given in order.
type rowDecoder struct {
	kv   mvccpb.KeyValue // the last row's key-value, which aliases the row
	last mvcc.Revision
}

func newRowDecoder() *rowDecoder { return &rowDecoder{last: mvcc.Revision{Sub: -1}} }

func (d *rowDecoder) decode(key, value []byte) (rev mvcc.Revision, tombstone bool, err error) {
	if rev, tombstone, err = mvcc.ParseBucketKey(key); err != nil {
		return rev, false, err
	}
	if _, err := (&record{data: value}).decoded(&d.kv); err != nil {
		return rev, false, err
	}
	before := d.last
	d.last = rev
	return rev, tombstone, mvcc.CheckStored(before, rev, tombstone, &d.kv)
}
