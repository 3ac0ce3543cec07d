package robustness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// A small volume takes writes until the database has nearly filled it, and again after a compaction.
func TestSmallVolume(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	t.Run("through one proxy", func(t *testing.T) {
		fillAndEmpty(t, framework.Standalone(t, framework.Options{Data: smallVolume(t)}).Client(t))
	})
	// A proxy has at most 4 MiB of writes in flight. The admin port stands for many proxies, whose burst is
	// larger than the reserve of 16 MiB.
	// The scheduler decides how many writes are in flight when the volume fills, so bursts repeat on new volumes
	// until one has reached the reserve. Each must pass all other checks.
	t.Run("in a burst larger than the reserve", func(t *testing.T) {
		const burstsMax = 8
		for range burstsMax {
			if fillAndEmpty(t, adminOfOnlyNode(t)) > 0 {
				return
			}
		}
		require.Fail(t, "no burst has reached the reserve")
	})
}

// adminOfOnlyNode starts a consensus node alone on a small volume, and returns a client of its admin port.
func adminOfOnlyNode(t *testing.T) *clientv3.Client {
	t.Helper()
	node := framework.Split(t, framework.Options{
		Data: smallVolume(t), Without: []string{"n2", "n3", "hub1", "hub2", "lease1", "lease2", "proxy1", "proxy2"},
		Before: func(_ testing.TB, _ string, flags []string) {
			if at := slices.Index(flags, "--initial-cluster"); at >= 0 {
				flags[at+1], _, _ = strings.Cut(flags[at+1], ",")
			}
		},
	})
	return node.ClientAt(t, node.AdminURL("n1"))
}

func smallVolume(t *testing.T) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "volume")
	err := mountVolume(t, dir, "128m")
	need.That(t, err == nil, "%v", err)
	return dir
}

// fillAndEmpty returns how many writes were refused because they did not fit beside those in flight.
func fillAndEmpty(t *testing.T, c *clientv3.Client) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), fullTimeout)
	defer cancel()
	value := strings.Repeat("x", 1_000_000)
	var taken, refused atomic.Int64
	var writers sync.WaitGroup
	for writer := range 32 {
		writers.Go(func() {
			for i := 0; ; i++ {
				switch _, err := c.Put(ctx, fmt.Sprintf("k%d-%d", writer, i), value); {
				case err == nil:
					taken.Add(1)
				case errors.Is(err, rpctypes.ErrTooManyRequests):
					refused.Add(1)
				default:
					assert.ErrorIs(t, err, rpctypes.ErrNoSpace)
					return
				}
			}
		})
	}
	writers.Wait()
	// The log holds a second copy of the burst until it is committed, so the member may run low early and recover.
	require.Eventually(t, func() bool {
		if taken.Load() > 50 {
			return true
		}
		if _, err := c.Put(ctx, fmt.Sprint("k-later-", taken.Load()), value); err == nil {
			taken.Add(1)
		}
		return false
	}, recoverTimeout, pollPause, "the volume takes too few writes")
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
	t.Logf("%d writes taken, %d refused", taken.Load(), refused.Load())
	return refused.Load()
}
