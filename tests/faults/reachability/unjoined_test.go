package reachability

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestClientsAvoidAProcessThatHasNotJoined(t *testing.T) {
	t.Parallel()
	wrongCA := func(r *rig) {
		other := framework.NewCredentials(r.t)
		r.Redefine(r.watched, func(p *runner.Process) {
			p.Args = append(p.Args, "--peer-cert-file", other.PeerCertFile, "--peer-key-file", other.PeerKeyFile)
		})
	}
	firewall := func(mode relay.Mode) func(*rig) {
		return func(r *rig) { r.network.Inject(relay.Fault{To: r.watched, Mutual: true, Mode: mode}) }
	}
	for _, test := range []struct {
		name    string
		start   func(testing.TB, framework.Options) *framework.Cluster
		tls     bool
		isolate func(*rig)
		// looksDown is set if the process takes the others for stopped.
		looksDown bool
	}{
		{name: "wrong CA", start: framework.StandaloneCluster, tls: true, isolate: wrongCA},
		{name: "dropped packets", start: framework.StandaloneCluster, isolate: firewall(relay.Held)},
		{name: "rejected packets", start: framework.StandaloneCluster, isolate: firewall(relay.Refused), looksDown: true},
		{name: "separate proxy", start: framework.Split, tls: true, isolate: wrongCA},
	} {
		sim.Run(t, test.name, func(t *testing.T) {
			r := startRig(t, func(tb testing.TB, options framework.Options) *framework.Cluster {
				tb.Helper()
				options.TLS = test.tls
				return test.start(tb, options)
			})
			client, url := r.Client(t), r.ClientURL(r.watched)
			_, err := client.Put(bounded(t), "before", "v")
			require.NoError(t, err)
			_, err = r.ClientAt(t, url).Get(bounded(t), "before")
			require.NoError(t, err)
			r.Kill(t, r.watched, syscall.SIGTERM)
			r.Wait(t, r.watched)
			test.isolate(r)
			r.Launch(t, r.watched)

			requireClientUndisturbed(t, client)
			if test.looksDown {
				time.Sleep(30 * time.Second) // until then, calls that clientv3 does not repeat wait for the others to start
			} else {
				promptly(t, "serializable Range", 40, func(ctx context.Context) error {
					got, err := client.Get(ctx, "k", clientv3.WithSerializable())
					if err == nil {
						assert.Len(t, got.Kvs, 1)
					}
					return err
				})
			}
			requirePlainGRPCUndisturbed(t, r.Cluster)
			promptly(t, "RangeStream", 40, func(ctx context.Context) error {
				stream, err := pb.NewKVClient(client.ActiveConnection()).RangeStream(ctx, &pb.RangeRequest{Key: []byte("k")})
				if err == nil {
					_, err = stream.Recv()
				}
				return err
			})
			for _, path := range []string{"/v3/kv/put", "/v3/watch"} {
				promptly(t, path, 1, func(ctx context.Context) error {
					assert.Equal(t, http.StatusServiceUnavailable, postJSON(ctx, t, r.Cluster, url+path))
					return nil
				})
			}
			if r.Name != "split" {
				requireOwnStateServed(t, r.Cluster, url, test.looksDown)
			}
		})
	}
}

// promptly makes a call several times, 50 ms apart. Each must succeed within 200 ms of simulated time.
func promptly(t *testing.T, name string, count int, call func(context.Context) error) {
	t.Helper()
	for i := range count {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := call(ctx)
		cancel()
		require.NoError(t, err, "%s, call %d", name, i)
		time.Sleep(50 * time.Millisecond)
	}
}

// requireClientUndisturbed makes each kind of call on its own, for longer than a reconnection takes.
func requireClientUndisturbed(t *testing.T, client *clientv3.Client) {
	t.Helper()
	const count = 40
	promptly(t, "Put", count, func(ctx context.Context) error {
		_, err := client.Put(ctx, "k", "v")
		return err
	})
	promptly(t, "Range", count, func(ctx context.Context) error {
		got, err := client.Get(ctx, "k")
		if err == nil {
			assert.EqualValues(t, count, got.Kvs[0].Version, "each put took effect once")
		}
		return err
	})
	promptly(t, "Watch", count, func(ctx context.Context) error {
		watcher := clientv3.NewWatcher(client) // with a stream of its own
		defer watcher.Close()
		if response := <-watcher.Watch(ctx, "k", clientv3.WithRev(1)); len(response.Events) == 0 {
			return fmt.Errorf("no events in %v", response)
		}
		return nil
	})
	lease, err := client.Grant(bounded(t), 600)
	require.NoError(t, err)
	promptly(t, "Lock", count, func(ctx context.Context) error {
		request := &v3lockpb.LockRequest{Name: []byte("lock"), Lease: int64(lease.ID)}
		_, err := v3lockpb.NewLockClient(client.ActiveConnection()).Lock(ctx, request)
		return err
	})
	promptly(t, "LeaseKeepAlive", count, func(ctx context.Context) error {
		_, err := client.KeepAliveOnce(ctx, lease.ID)
		return err
	})
}

// requirePlainGRPCUndisturbed writes through a client that uses all endpoints and retries no error.
func requirePlainGRPCUndisturbed(t *testing.T, c *framework.Cluster) {
	t.Helper()
	var state resolver.State
	for _, endpoint := range c.Endpoints() {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: framework.HostPort(t, endpoint)})
	}
	endpoints := manual.NewBuilderWithScheme("endpoints")
	endpoints.InitialState(state)
	transport := insecure.NewCredentials()
	if config := c.TLSConfig(t, ""); config != nil {
		transport = credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient("endpoints:///127.0.0.1", grpc.WithResolvers(endpoints), dial.Option(),
		grpc.WithTransportCredentials(transport), grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy": "round_robin"}`))
	require.NoError(t, err)
	defer conn.Close()
	var puts int64
	promptly(t, "Put without clientv3", 40, func(ctx context.Context) error {
		for range state.Addresses { // each connection serves a call first
			if _, err := pb.NewKVClient(conn).Range(ctx,
				&pb.RangeRequest{Key: []byte("before"), Serializable: true}); err != nil {
				return err
			}
		}
		response, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("plain"), PrevKv: true})
		if err == nil {
			assert.Equal(t, puts, response.GetPrevKv().GetVersion())
		}
		puts++
		return err
	})
}

// postJSON returns the status of a request that is valid as a put and as a watch.
func postJSON(ctx context.Context, t *testing.T, c *framework.Cluster, url string) int {
	t.Helper()
	transport := dial.Transport(c.TLSConfig(t, ""))
	defer transport.CloseIdleConnections()
	body := strings.NewReader(`{"key":"YQ==","create_request":{"key":"YQ=="}}`)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	require.NoError(t, err)
	response, err := transport.RoundTrip(request)
	require.NoError(t, err)
	defer response.Body.Close()
	return response.StatusCode
}

// requireOwnStateServed makes the calls that need no other member, within the usual timeout of a probe.
// Keys and snapshots are among them only if the others look stopped.
func requireOwnStateServed(t *testing.T, c *framework.Cluster, url string, othersStopped bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	code, _ := c.Get(t, url+"/livez")
	require.Equal(t, http.StatusOK, code)
	conn := c.Conn(t, url)
	health, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, healthpb.HealthCheckResponse_NOT_SERVING, health.Status)
	_, err = pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	require.NoError(t, err)
	_, err = pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
	require.NoError(t, err)
	if othersStopped {
		got, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("before"), Serializable: true})
		require.NoError(t, err)
		require.Len(t, got.Kvs, 1)
		require.NoError(t, harness.SaveSnapshot(ctx, conn, filepath.Join(t.TempDir(), "snapshot")))
	}
	_, err = pb.NewMaintenanceClient(conn).Defragment(bounded(t), &pb.DefragmentRequest{})
	require.NoError(t, err)
}

// A client that starts together with its cluster has nowhere else to go. As with etcd, its calls wait.
func TestCallsWaitForAClusterThatIsStarting(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		url := r.ClientURL("s1")
		for _, name := range r.Processes() {
			r.Kill(t, name, syscall.SIGKILL)
		}
		r.Launch(t, "s1")
		client, plain := r.ClientAt(t, url), pb.NewKVClient(r.Conn(t, url))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() {
			_, err := client.Put(ctx, "k", "v")
			assert.NoError(t, err)
		})
		calls.Go(func() {
			response := <-client.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithRev(1))
			assert.Len(t, response.Events, 1, "%v", response.Err())
		})
		time.Sleep(20 * time.Second) // several request timeouts
		calls.Go(func() {
			_, err := plain.Put(ctx, &pb.PutRequest{Key: []byte("plain")})
			assert.NoError(t, err)
		})
		calls.Go(func() {
			time.Sleep(time.Second)
			r.Launch(t, "s2")
			r.Launch(t, "s3")
		})
		require.Equal(t, http.StatusOK, postJSON(ctx, t, r.Cluster, url+"/v3/kv/put"))
	})
}
