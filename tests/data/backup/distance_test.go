package backup

import (
	"crypto/rand"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// A call takes 1.5 s here, as one to a follower does if the members are 750 ms apart.
func TestFarSourceIsCompleteAfterAStop(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"holdfast": framework.Standalone, "etcd": framework.Etcd,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, bucket, network := start(t, framework.Options{}), newS3(t).url, relay.New()
			t.Cleanup(network.Close)
			network.Inject(relay.Fault{To: "far", Distance: 750 * time.Millisecond})
			port := ok(network.Listen(t.Context(), "far", strings.TrimPrefix(c.Endpoints()[0], "http://")))(t)
			backup := startBackupAt(t, fmt.Sprint("--endpoints=127.0.0.1:", port), bucket)
			backup.catchUp(t)

			client := c.Client(t)
			put(t, client, "last", "", clientv3.WithLease(ok(client.Grant(bounded(t), 900))(t).ID))
			ok(client.Grant(bounded(t), 800))(t)
			ok(client.RoleAdd(bounded(t), "last"))(t)
			require.NoError(t, backup.Signal(syscall.SIGTERM))
			require.Zero(t, backup.ExitCode(t))
			require.Equal(t, liveState(t, client), fileState(t, restore(t, bucket)))
		})
	}
}

// The snapshot takes 25 s to upload.
func TestSlowLinkToTheBucket(t *testing.T) {
	t.Parallel()
	c, bucket, network := framework.Standalone(t, framework.Options{}), newS3(t).url, relay.New()
	t.Cleanup(network.Close)
	network.Inject(relay.Fault{To: "s3", BytesPerSecond: 64 << 10})
	prefix, address, _ := strings.Cut(bucket, "http://")
	port := ok(network.Listen(t.Context(), "s3", address))(t)
	client, value := c.Client(t), make([]byte, 800<<10)
	for _, key := range []string{"a", "b"} {
		ok(rand.Read(value))(t)
		put(t, client, key, string(value))
	}
	startBackup(t, c, fmt.Sprint(prefix, "http://127.0.0.1:", port)).catchUp(t)
	require.Equal(t, liveState(t, client), fileState(t, restore(t, bucket)))
}
