package restore

import (
	"encoding/binary"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// predecessorKey is the row of feature.Bucket that holds the generation of the snapshot from which the database
// was restored. Until the new generation has its number, that is all that identifies a member of the old one.
const predecessorKey = schema.PredecessorKey

// predecessorRows returns that row, or none for a snapshot of etcd.
func predecessorRows(source *store.Foreign) ([]store.Row, error) {
	value, err := source.Get(schema.OwnLease, lease.ViewKey)
	if err != nil || value == nil {
		return nil, err
	}
	var view feedv1.View
	if err := view.UnmarshalVT(value); err != nil {
		return nil, err
	}
	return []store.Row{{
		Bucket: schema.OwnMeta, Key: []byte(predecessorKey),
		Value: binary.BigEndian.AppendUint64(nil, view.GetLineage()),
	}}, nil
}

// ancestorRows returns the rows that record the snapshot's generation, its ancestors, and the generation that it
// has copied as a standby or the target of a migration.
func ancestorRows(source *store.Foreign) ([]store.Row, error) {
	generations, err := schema.Ancestry(source.Rows)
	if err != nil {
		return nil, err
	}
	imported, err := migration.Restore(source.Rows)
	if err != nil {
		return nil, err
	}
	if copied := imported.State().GetClaim().GetSourceGeneration(); copied != 0 {
		generations = append(generations, copied)
	}
	rows := make([]store.Row, len(generations))
	for i, generation := range generations {
		key, value := schema.AncestorRow(generation)
		rows[i] = store.Row{Bucket: schema.OwnMeta, Key: key, Value: value}
	}
	return rows, nil
}
