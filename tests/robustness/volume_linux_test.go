package robustness

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/framework"
)

// A small volume takes writes until the database has nearly filled it, and again after a compaction.
func TestSmallVolume(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	if mountVolume(t, dir, "128m") == nil {
		return
	}
	c := framework.Standalone(t, framework.Options{Data: dir}).Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), fullTimeout)
	defer cancel()
	value, taken := strings.Repeat("x", 1_000_000), 0
	for ; ; taken++ {
		if _, err := c.Put(ctx, fmt.Sprint("k", taken), value); err != nil {
			require.ErrorIs(t, err, rpctypes.ErrNoSpace)
			break
		}
	}
	require.Greater(t, taken, 50)
	alarms, err := c.AlarmList(ctx)
	require.NoError(t, err)
	require.Empty(t, alarms.Alarms)

	deleted, err := c.Delete(ctx, "k", clientv3.WithPrefix())
	require.NoError(t, err)
	require.EqualValues(t, taken, deleted.Deleted)
	_, err = c.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	_, err = c.Defragment(ctx, c.Endpoints()[0])
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := c.Put(ctx, "k", value)
		return err == nil
	}, recoverTimeout, pollPause)
}
