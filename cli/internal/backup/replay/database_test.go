package replay

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func TestRevisionsSurviveCommitsAndReopening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	d, err := openDatabase(file)
	require.NoError(t, err)
	require.NoError(t, d.db.Update(func(tx *bbolt.Tx) error { return replaceBucket(tx, schema.Key, nil) }))
	want := newKeyspace()
	for revision := int64(2); revision < 3*reopenEvery; revision++ {
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte{byte(revision)}, CreateRevision: revision, ModRevision: revision, Version: 1}}
		want.set(event)
		require.NoError(t, d.add([]*mvccpb.Event{event}))
		require.NoError(t, d.commit())
	}
	require.NoError(t, d.finish(follow.State{Auth: &follow.Auth{}}))
	require.NoError(t, d.close())
	got, err := readKeyspace(file, math.MaxInt64)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestEveryBucketHasATreatment(t *testing.T) {
	require.ElementsMatch(t, schema.Buckets(), slices.Collect(maps.Keys(treatments())))
}
