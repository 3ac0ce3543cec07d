package replica

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestWatchHistoryComesFromTheReplica(t *testing.T) {
	t.Parallel()
	c := framework.Split(t, framework.Options{Extra: map[string][]string{"n1": {auto}, "n2": {auto}, "n3": {auto}}, Without: []string{"hub2", "lease2"}})
	replica, client := addReplica(t, c, "n4"), c.ClientAt(t, c.Endpoints()[0])
	awaitReadsAt(t, client, replica)
	const events, valueBytes = 4, 500_000
	for range events {
		_, err := client.Put(bounded(t), "k", strings.Repeat("v", valueBytes))
		require.NoError(t, err)
	}
	c.Kill(t, "hub1", syscall.SIGKILL) // the next one does not have these events
	c.Start(t, "hub1")
	readHistory := func(collect require.TestingT) {
		ctx, cancel := context.WithCancel(bounded(t))
		defer cancel()
		for watch, left := client.Watch(ctx, "k", clientv3.WithRev(1)), events; left > 0; {
			response := <-watch
			require.NotEmpty(collect, response.Events, response.Err())
			left -= len(response.Events)
		}
	}

	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		byVoters, byReplica := written(t, c, "n1", "n2", "n3"), written(t, c, "n4")
		readHistory(collect)
		require.Less(collect, written(t, c, "n1", "n2", "n3")-byVoters, valueBytes)
		require.Greater(collect, written(t, c, "n4")-byReplica, events*valueBytes)
	}, timeout, poll)
	c.Kill(t, "n4", syscall.SIGKILL)
	readHistory(t)
}

// written returns the bytes that the processes have written to files and sockets.
func written(t *testing.T, c *framework.Cluster, names ...string) (sum int) {
	t.Helper()
	for _, name := range names {
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.PID(t, name)))
		require.NoError(t, err)
		var read, wrote int
		_, err = fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d", &read, &wrote)
		require.NoError(t, err)
		sum += wrote
	}
	return sum
}
