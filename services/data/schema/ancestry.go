package schema

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// This file encodes the rows in which a database records its ancestors: the generations whose data it
// continues, after any number of restores and uses of --force-new-cluster. A consensus node writes them, and a
// backup reads them from a snapshot. See "Generation" in services/data/schema/FORMAT.md.

const (
	// PredecessorKey is the row of schema.OwnMeta that holds the generation of the last restored snapshot.
	PredecessorKey = "predecessor"
	// ViewKey is the row of schema.OwnLease that holds a feedv1.View, and so the database's own generation.
	ViewKey = "view"
	// rowPrefix begins the key of an ancestor's row. Older data lacks these rows, so the hash of the
	// database leaves out keys that begin with "history".
	rowPrefix = "history_g"
)

// AncestorRow returns the row of schema.OwnMeta that records an ancestor.
func AncestorRow(generation uint64) (key, value []byte) {
	return binary.BigEndian.AppendUint64([]byte(rowPrefix), generation), binary.BigEndian.AppendUint64(nil, generation)
}

// Rows calls fn for each row of a bucket of a database.
type Rows func(bucket string, fn func(key, value []byte) error) error

// Generation returns the generation that a database stores, and whether it stores any. A database of etcd has none,
// unless it was restored from one of Holdfast. It returns the errors of rows, and one for a malformed row.
func Generation(rows Rows) (generation uint64, stored bool, _ error) {
	err := rows(OwnLease, func(key, value []byte) error {
		if string(key) != ViewKey {
			return nil
		}
		var view feedv1.View
		if err := view.UnmarshalVT(value); err != nil {
			return fmt.Errorf("row %s of %s: %w", ViewKey, OwnLease, err)
		}
		generation, stored = view.GetLineage(), true
		return nil
	})
	return generation, stored, err
}

// Ancestry returns the generation of a database and its known ancestors, in ascending order. 0 stands for a generation
// without a number. Errors are as for Generation.
func Ancestry(rows Rows) ([]uint64, error) {
	own, stored, err := Generation(rows)
	if err != nil {
		return nil, err
	}
	var generations []uint64
	if stored {
		generations = append(generations, own)
	}
	err = rows(OwnMeta, func(key, value []byte) error {
		if len(value) == 8 && (string(key) == PredecessorKey || bytes.HasPrefix(key, []byte(rowPrefix))) {
			generations = append(generations, binary.BigEndian.Uint64(value))
		}
		return nil
	})
	slices.Sort(generations)
	return slices.Compact(generations), err
}
