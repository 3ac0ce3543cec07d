package app

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// damagedWhileStopped returns the configuration of a stopped node that has an index file, and values that a disk has changed.
func damagedWhileStopped(t *testing.T) *Config {
	t.Helper()
	cfg := testConfig(t, t.TempDir())
	cfg.tuneStore = func(o *store.Options) { o.LargeBytes = 1 }
	node := runNode(t, cfg)
	c := newCaller(t, node.direct)
	for i := range 20 {
		c.do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: fmt.Append(nil, "k", i), Value: bytes.Repeat([]byte("v"), 3000)}))
	}
	node.stop()

	path := cfg.dir().DatabasePath()
	info, err := os.Stat(path)
	require.NoError(t, err)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte("vvvv"), []byte("wwww")), 0o600))
	require.NoError(t, os.Chtimes(path, time.Time{}, info.ModTime()))
	return cfg
}

func TestALargeDatabaseIsCheckedBeforeANewClusterIsForced(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := damagedWhileStopped(t)
		cfg.ForceNewCluster = true
		_, err := Open(cfg, discarding())
		require.ErrorContains(t, err, "changed on disk")
	})
}

func TestALargeDatabaseIsCheckedAfterTheStart(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		n, err := Open(damagedWhileStopped(t), discarding())
		require.NoError(t, err)
		require.EqualValues(t, 20, n.views.Keys().Keys())
		require.NoError(t, n.disk.Store.Damage())
		require.NoError(t, background.VerifySkipped(t.Context(), n.disk.Store, n.log))
		require.ErrorContains(t, n.disk.Store.Damage(), "changed on disk")
		require.NoError(t, n.Close())
	})
}
