package apply

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// rowLoader is a database of rows alone.
type rowLoader []dbformat.Row

func (rowLoader) VisitIndex(func(mvcc.Revision, bool, *mvccpb.KeyValue)) (bool, error) {
	return false, nil
}

func (rowLoader) Visit(func(mvcc.Revision, bool, *mvccpb.KeyValue) error) error { return nil }

func (l rowLoader) Rows(bucket string, fn func(key, value []byte) error) error {
	for _, row := range l {
		if row.Bucket == bucket {
			if err := fn(row.Key, row.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

func TestEntryRaisesTheStoredLevel(t *testing.T) {
	const next = feature.Supported + 1
	m := New()
	m.supported = next // a later release
	rowsOf := func(level feature.Level) []dbformat.Row {
		result, err := m.Apply(m.Index()+1, 1, &journalv1.Entry{Version: uint32(level)}, nil)
		require.NoError(t, err)
		return result.Batch.Rows
	}
	require.Empty(t, rowsOf(feature.Base))
	rows := rowsOf(next)
	require.Equal(t,
		[]dbformat.Row{{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: next.Row()}}, rows)
	require.Empty(t, rowsOf(feature.Base), "the level never falls")
	require.Equal(t, next, m.View().Level)

	restarted := New()
	restarted.supported = next
	require.NoError(t, restarted.restoreLevel(rowLoader(rows)))
	require.Equal(t, next, restarted.View().Level)

	_, err := Restore(rowLoader(rows))
	require.ErrorContains(t, err, "use a newer release")
}
