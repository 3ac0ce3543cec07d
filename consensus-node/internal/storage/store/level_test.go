package store

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func TestAuthenticationIsStoredOnlyAboveTheBaseLevel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s, err := Open(path, Options{})
	require.NoError(t, err)
	enable := Row{Bucket: schema.Auth, Key: []byte(schema.AuthEnabled), Value: []byte{1}}
	level := func(l feature.Level) Row {
		return Row{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: l.Row()}
	}

	require.ErrorIs(t, s.Apply(Batch{Index: 1, Rows: []Row{enable}}), ErrBatch)
	require.ErrorIs(t, s.Apply(Batch{Index: 1, Rows: []Row{level(feature.Base), enable}}), ErrBatch)
	require.NoError(t, s.Apply(Batch{Index: 1, Rows: []Row{level(feature.Supported + 1), enable}}))
	require.NoError(t, s.Close(t.Context()))

	_, err = Open(path, Options{})
	require.ErrorIs(t, err, ErrFormat)
}
