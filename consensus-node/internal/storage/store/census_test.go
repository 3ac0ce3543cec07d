package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

func TestACensusCountsLikeAMap(t *testing.T) {
	rng, census, keys := newRand(t), NewCensus(), map[string]bool{}
	const rows = 20_000
	for main := int64(1); main <= rows; main++ {
		key, tombstone := fmt.Sprint(rng.IntN(rows/4)), rng.IntN(3) == 0
		row := dbformat.Encode(&mvccpb.KeyValue{Key: []byte(key), CreateRevision: main, ModRevision: main, Version: 1})
		require.NoError(t, census.Add(mvcc.AppendBucketKey(nil, rev(main, 0), tombstone), row))
		if keys[key] = true; tombstone {
			delete(keys, key)
		}
		if rng.IntN(1000) == 0 {
			require.Equal(t, len(keys), census.Keys())
		}
	}
	require.False(t, census.Keyless())
	require.NoError(t, census.Add(mvcc.AppendBucketKey(nil, rev(rows+1, 0), false), nil))
	require.True(t, census.Keyless())
	require.Equal(t, len(keys), census.Keys())
	require.EqualValues(t, rows+1, census.Revision())
	require.ErrorIs(t, census.Add(mvcc.AppendBucketKey(nil, rev(rows, 0), false), nil), ErrUnreadable)
}
