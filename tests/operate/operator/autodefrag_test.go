package operator

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestAutoDefrag fills a cluster, and then only deletes and compacts. No member may defragment while
// one is down. Once it is back, every file shrinks and writes resume.
func TestAutoDefrag(t *testing.T) { sim.Parallel(t, autoDefrag) }

func autoDefrag(t *testing.T) {
	const quota, valueBytes = 8 << 20, 32 << 10
	c := framework.StandaloneCluster(t, framework.Options{TLS: true, Args: []string{
		fmt.Sprint("--quota-backend-bytes=", quota), "--auto-defrag", "--auto-defrag-free-bytes=4000000", "--auto-defrag-delay=0s",
	}})
	client := c.ClientAt(t, c.ClientURL("s1"), c.ClientURL("s2"))
	eventually := func(what string, check func(*assert.CollectT)) {
		t.Helper()
		require.EventuallyWithT(t, check, timeout, poll, what)
	}
	metrics := func(name string) []string {
		_, body := c.Get(t, c.ClientURL(name)+"/metrics")
		return slices.DeleteFunc(strings.Split(body, "\n"), func(line string) bool { return !strings.HasPrefix(line, "holdfast_auto_defrag_") })
	}

	keys := 0
	eventually("the quota is reached", func(collect *assert.CollectT) {
		var err error
		for ; err == nil && keys < 2*quota/valueBytes; keys++ {
			_, err = client.Put(bounded(t), fmt.Sprintf("key%04d", keys), strings.Repeat("x", valueBytes))
		}
		require.ErrorIs(collect, err, rpctypes.ErrNoSpace)
	})
	c.Kill(t, "s3", syscall.SIGTERM)
	c.Wait(t, "s3")
	eventually("the history is compacted", func(collect *assert.CollectT) {
		deleted, err := client.Delete(bounded(t), "key", clientv3.WithPrefix())
		require.NoError(collect, err)
		if _, err = client.Compact(bounded(t), deleted.Header.Revision); err != nil {
			require.ErrorIs(collect, err, rpctypes.ErrCompacted) // by an attempt whose answer was lost
		}
	})
	for _, name := range []string{"s1", "s2"} {
		eventually(name+" waits for s3", func(collect *assert.CollectT) {
			require.Subset(collect, metrics(name), []string{"holdfast_auto_defrag_waiting 1", "holdfast_auto_defrag_runs_total 0"})
		})
	}

	c.Start(t, "s3")
	all := c.Client(t)
	for _, name := range []string{"s1", "s2", "s3"} {
		eventually(name+" has defragmented", func(collect *assert.CollectT) {
			status, err := all.Status(bounded(t), c.ClientURL(name))
			require.NoError(collect, err)
			require.Less(collect, status.DbSize, int64(quota*3/4))
			require.Empty(collect, status.Errors)
			require.NotContains(collect, metrics(name), "holdfast_auto_defrag_runs_total 0")
		})
	}
	eventually("writes resume", func(collect *assert.CollectT) {
		_, err := client.Put(bounded(t), "after", "v")
		require.NoError(collect, err)
	})
}
