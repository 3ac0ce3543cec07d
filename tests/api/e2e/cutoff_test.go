package e2e

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// The clients have only the balancer's address, and like Python's they keep a connection for as long as it is open.
func TestClientsLeaveAProxyOnlyIfAnotherIsHealthy(t *testing.T) {
	need.FullRun(t)
	options, network := harness.Relayed(t)
	c := framework.Balanced(t, options)
	var clients []pb.KVClient
	var watches []pb.Watch_WatchClient
	create := func(watch pb.Watch_WatchClient) error {
		request := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("idle")}}
		_ = watch.Send(&pb.WatchRequest{RequestUnion: request}) // Recv has the error
		_, err := watch.Recv()
		return err
	}
	watchesAt := func(proxy string) float64 { return harness.Metric(t, c, proxy, "etcd_debugging_mvcc_watcher_total") }
	for watchesAt("proxy1") == 0 || watchesAt("proxy2") == 0 {
		conn := c.Conn(t, c.Endpoints()[0])
		watch, err := pb.NewWatchClient(conn).Watch(t.Context())
		require.NoError(t, err)
		require.NoError(t, create(watch))
		clients, watches = append(clients, pb.NewKVClient(conn)), append(watches, watch)
	}
	awaitPuts := func() {
		for _, client := range clients {
			harness.Await(t, func(ctx context.Context) error {
				_, err := client.Put(ctx, &pb.PutRequest{Key: []byte("k")})
				return err
			})
		}
	}

	nodes := []string{"n1", "n2", "n3"}
	for _, node := range nodes {
		c.Signal(node, syscall.SIGSTOP)
	}
	time.Sleep(7 * time.Second) // longer than a proxy that is cut off keeps its clients
	for _, node := range nodes {
		c.Signal(node, syscall.SIGCONT)
	}
	awaitPuts()
	for _, watch := range watches {
		require.NoError(t, create(watch), "an outage of the whole cluster ends no stream")
	}

	for _, to := range c.Processes() {
		network.Inject(relay.Fault{From: "proxy1", To: to, Mode: relay.Held})
	}
	began := time.Now()
	awaitPuts()
	t.Logf("all clients had moved after %v", time.Since(began))
}
