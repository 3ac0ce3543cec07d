package robustness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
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
	value := strings.Repeat("x", 1_000_000)
	var taken atomic.Int64
	var writers sync.WaitGroup
	for writer := range 32 { // together they send more at once than the reserve holds
		writers.Go(func() {
			for i := 0; ; i++ {
				switch _, err := c.Put(ctx, fmt.Sprintf("k%d-%d", writer, i), value); {
				case err == nil:
					taken.Add(1)
				case !errors.Is(err, rpctypes.ErrTooManyRequests):
					assert.ErrorIs(t, err, rpctypes.ErrNoSpace)
					return
				}
			}
		})
	}
	writers.Wait()
	require.Greater(t, taken.Load(), int64(50))
	alarms, err := c.AlarmList(ctx)
	require.NoError(t, err)
	require.Empty(t, alarms.Alarms)

	deleted, err := c.Delete(ctx, "k", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Equal(t, taken.Load(), deleted.Deleted)
	_, err = c.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	_, err = c.Defragment(ctx, c.Endpoints()[0])
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := c.Put(ctx, "k", value)
		return err == nil
	}, recoverTimeout, pollPause)
}
