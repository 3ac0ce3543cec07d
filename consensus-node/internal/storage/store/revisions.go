package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// savedKey is the row of bucketBaseUses that holds by how many bytes compression has shrunk the rows.
const savedKey = "saved"

// revisionWriter adds and deletes the rows of the revision bucket in one transaction. It keeps the checksum, and a
// compressed row's base for as long as that row exists.
type revisionWriter struct {
	finder
	tx  *bbolt.Tx
	sum *checksum

	counts *bbolt.Bucket // bucketBaseUses; nil until the database has had a compressed row
	// uses holds the new number of dependents of each base whose number has changed.
	uses  map[compressed.Revision]int64
	saved int64 // the change of savedKey
}

// newRevisionWriter returns a writer for tx, which must have the revision bucket. Call finish before the commit.
func newRevisionWriter(tx *bbolt.Tx, sum *checksum) *revisionWriter {
	w := &revisionWriter{finder: newFinder(tx), tx: tx, sum: sum, counts: tx.Bucket([]byte(schema.OwnBaseUses))}
	w.keys.Bucket().FillPercent = fillPercent
	return w
}

// put adds a new plain row, which must stay valid until the transaction ends. It compresses the row unless encoder is nil.
func (w *revisionWriter) put(key, row []byte, encoder *delta.Encoder) error {
	if encoder == nil {
		return w.add(key, row, compressed.Revision{})
	}
	rev, _, err := mvcc.ParseBucketKey(key)
	if err != nil {
		return err
	}
	stored, base := encoder.Encode(compressed.Revision(rev), row, w.find)
	w.saved += int64(len(row) - len(stored))
	return w.add(key, stored, base)
}

// copy is put for a row of another database.
func (w *revisionWriter) copy(key, row []byte, origin delta.Origin, rewriter *delta.Rewriter) error {
	if rewriter == nil {
		return w.add(key, row, compressed.Revision{})
	}
	rev, _, err := mvcc.ParseBucketKey(key)
	if err != nil {
		return err
	}
	stored, base := rewriter.Encode(compressed.Revision(rev), row, origin, w.find)
	w.saved += int64(len(row) - len(stored))
	return w.add(key, stored, base)
}

// add stores a row as it is, and counts it as a dependent of base unless that is zero.
func (w *revisionWriter) add(key, row []byte, base compressed.Revision) error {
	w.use(base, 1)
	w.sum.Revisions.add(key, row)
	return w.keys.Bucket().Put(key, row)
}

// drop deletes a row, and returns it as it was stored, or nil if there is none. A base that is in use moves to bucketBases.
func (w *revisionWriter) drop(key []byte) ([]byte, error) {
	found, row := w.keys.Seek(key)
	if !bytes.Equal(found, key) {
		return nil, nil
	}
	if row == nil {
		row = []byte{}
	}
	w.sum.Revisions.remove(key, row)
	if err := w.keys.Delete(); err != nil || w.counts == nil && w.uses == nil && w.saved == 0 {
		return row, err
	}
	w.saved -= int64(compressed.Size(row) - len(row))
	parsed, _ := compressed.Parse(row) // the checksum reports a damaged row
	if parsed.Base != (compressed.Revision{}) {
		w.use(parsed.Base, -1)
		return row, nil
	}
	if rev, _, _ := mvcc.ParseBucketKey(key); w.usesOf(compressed.Revision(rev)) <= 0 {
		return row, nil
	}
	w.saved -= int64(len(row))
	return row, writeRows(w.tx, []Row{{Bucket: schema.OwnBases, Key: key, Value: row}}, w.sum)
}

func (w *revisionWriter) usesOf(base compressed.Revision) int64 {
	if n, changed := w.uses[base]; changed {
		return n
	}
	return readNumber(w.counts, w.keyOf(base))
}

func (w *revisionWriter) use(base compressed.Revision, change int64) {
	if base == (compressed.Revision{}) {
		return
	}
	if w.uses == nil {
		w.uses = map[compressed.Revision]int64{}
	}
	w.uses[base] = w.usesOf(base) + change
}

// finish stores the changed counts, and deletes the compacted bases that no row needs any more.
func (w *revisionWriter) finish() error {
	var counts, unused []Row
	bases := w.tx.Bucket([]byte(schema.OwnBases))
	for _, base := range slices.SortedFunc(maps.Keys(w.uses), compareRevisions) {
		key, uses := bytes.Clone(w.keyOf(base)), w.uses[base]
		counts = append(counts, Row{Bucket: schema.OwnBaseUses, Key: key, Value: numberValue(uses), Delete: uses <= 0})
		if uses <= 0 && bases != nil {
			w.saved += int64(len(bases.Get(key)))
			unused = append(unused, Row{Bucket: schema.OwnBases, Key: key, Delete: true})
		}
	}
	if w.saved != 0 {
		saved := readNumber(w.counts, []byte(savedKey)) + w.saved
		counts = append(counts, Row{Bucket: schema.OwnBaseUses, Key: []byte(savedKey), Value: numberValue(saved)})
	}
	return errors.Join(writeRows(w.tx, counts, w.sum), writeRows(w.tx, unused, w.sum))
}

func compareRevisions(a, b compressed.Revision) int {
	return mvcc.Revision(a).Compare(mvcc.Revision(b))
}

func numberValue(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// readNumber returns the number in a row, or 0 if the bucket or the row is missing.
func readNumber(bucket *bbolt.Bucket, key []byte) int64 {
	if bucket == nil {
		return 0
	}
	if value := bucket.Get(key); len(value) == binary.Size(int64(0)) {
		return int64(binary.BigEndian.Uint64(value))
	}
	return 0
}
