package store

import (
	"errors"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// An import encodes each value again, under the present permissions. Those may forbid the bases that the
// source has, so the result could be many times larger, and exceed the quota that the source kept to. The
// import then starts over, and keeps each row as the source stores it.

const (
	// The revisions of an import may exceed those of its source by 1/importGrowthShare and importGrowthBytes.
	importGrowthShare = 32
	importGrowthBytes = 4 << 10
)

// errOutgrown ends an import whose revisions have outgrown those of its source.
var errOutgrown = errors.New("the values take more space than in the source")

// rewrittenBytesMax returns the size that the revisions of an import from tx may reach.
func rewrittenBytesMax(tx *bbolt.Tx) (bytes int64) {
	for _, name := range []string{schema.Key, schema.OwnBases} {
		if b := tx.Bucket([]byte(name)); b != nil {
			c := b.Cursor()
			for key, row := c.First(); key != nil; key, row = c.Next() {
				bytes += int64(len(row))
			}
		}
	}
	return bytes + bytes/importGrowthShare + importGrowthBytes
}

// keep adds a row as source stores it, with its base if that is compacted. It stores plain instead if source
// lacks the row, or the base has been lost.
func (w *revisionWriter) keep(key, plain []byte, source *finder) error {
	row := source.keys.Bucket().Get(key)
	parsed, err := compressed.Parse(row)
	if err != nil || !compressed.Is(row) {
		return w.add(key, plain, compressed.Revision{})
	}
	if parsed.Base != (compressed.Revision{}) && w.find(parsed.Base) == nil {
		base := Row{Bucket: schema.OwnBases, Key: slices.Clone(w.keyOf(parsed.Base))}
		if source.bases != nil {
			base.Value = source.bases.Get(base.Key)
		}
		if base.Value == nil {
			return w.add(key, plain, compressed.Revision{})
		}
		if err := writeRows(w.tx, []Row{base}, w.sum); err != nil {
			return err
		}
		w.bases = w.tx.Bucket([]byte(schema.OwnBases))
		w.saved -= int64(len(base.Value))
	}
	w.saved += int64(len(plain) - len(row))
	return w.add(key, row, parsed.Base)
}
