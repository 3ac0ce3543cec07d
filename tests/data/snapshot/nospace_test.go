package snapshot

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// The alarm names a member that the restored cluster does not have.
func TestARestoredClusterWithRoomClearsNoSpace(t *testing.T) {
	t.Parallel()
	full := framework.Standalone(t, framework.Options{Args: []string{"--quota-backend-bytes=1000000"}})
	source := full.Client(t)
	var err error
	for err == nil {
		_, err = source.Put(bounded(t), "key", strings.Repeat("v", 50_000))
	}
	require.ErrorIs(t, err, rpctypes.ErrNoSpace)
	stream, err := source.SnapshotWithVersion(bounded(t))
	require.NoError(t, err)
	defer stream.Snapshot.Close()
	data, err := io.ReadAll(stream.Snapshot)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "full.db")
	require.NoError(t, os.WriteFile(file, data, 0o600))

	c := framework.StandaloneCluster(t, framework.Options{Before: from("holdfast", file)})
	restored := c.Client(t)
	harness.Await(t, func(ctx context.Context) error {
		_, err := restored.Put(ctx, "key", "after")
		return err
	})
	require.Contains(t, c.Output(t), "cleared a NOSPACE alarm")
}
