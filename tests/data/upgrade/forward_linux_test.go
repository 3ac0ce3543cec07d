package upgrade

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// bytesRead returns what a process has read from files and sockets.
func bytesRead(t *testing.T, pid int) (n int) {
	t.Helper()
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	require.NoError(t, err)
	_, err = fmt.Sscanf(string(counters), "rchar: %d", &n)
	require.NoError(t, err)
	return n
}

// Each member gets every value from a client. Little more may pass between the members, whichever of them leads.
func TestForwardedWritesAreCompressed(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Args: []string{compressFlag}})
	const keys, repeats = 200, 500
	values := map[string]string{}
	for i := range keys {
		values[fmt.Sprintf("k/%03d", i)] = strings.Repeat(rand.Text(), repeats)
	}
	total := func() (sum int) {
		for _, name := range c.Processes() {
			sum += bytesRead(t, c.PID(t, name))
		}
		return sum
	}
	var clients []*clientv3.Client
	for _, endpoint := range c.Endpoints() {
		client := c.ClientAt(t, endpoint)
		_, err := client.Put(bounded(t), "handshake", "")
		require.NoError(t, err)
		clients = append(clients, client)
	}

	before, written := total(), 0
	var puts errgroup.Group
	puts.SetLimit(16)
	for key, value := range values {
		for _, client := range clients {
			written += len(value)
			puts.Go(func() error { _, err := client.Put(bounded(t), key, value); return err })
		}
	}
	require.NoError(t, puts.Wait())
	require.Less(t, total()-before, written*13/10, "forwarding them as they are would add two thirds")

	got, err := clients[0].Get(bounded(t), "k/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Len(t, got.Kvs, keys)
	for _, kv := range got.Kvs {
		require.Equal(t, values[string(kv.Key)], string(kv.Value))
	}
}
