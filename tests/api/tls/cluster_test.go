package tls

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdctl")...))
}

const (
	timeout = 30 * time.Second
	tick    = 50 * time.Millisecond
)

var bounded = testctx.Factory(timeout)

// exercise uses every inner hop: a write, a watch, and keepalives of leases with several owners.
func exercise(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx := bounded(t)
	var put *clientv3.PutResponse
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var err error
		put, err = client.Put(ctx, "key", "value")
		require.NoError(c, err)
	}, timeout, tick)
	events := <-client.Watch(ctx, "key", clientv3.WithRev(put.Header.Revision))
	require.NoError(t, events.Err())
	require.NotEmpty(t, events.Events)
	for range 8 {
		lease, err := harness.GrantAnywhere(ctx, client, 60)
		require.NoError(t, err)
		renewed, err := client.KeepAliveOnce(ctx, lease.ID)
		require.NoError(t, err)
		require.EqualValues(t, 60, renewed.TTL)
	}
}

// run runs a program and returns its combined output.
func run(t *testing.T, program string, args ...string) (string, error) {
	t.Helper()
	return launch.CombinedOutput(bounded(t), framework.Program(t, program), args...)
}

// awaitHealthy waits until `holdfast status` finds nothing down, and returns its output.
func awaitHealthy(t *testing.T, endpoint string, flags ...string) (output string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var err error
		output, err = run(t, "holdfast", append([]string{"status", "--endpoints", endpoint}, flags...)...)
		require.NoError(c, err, output)
	}, timeout, tick)
	return output
}

func awaitOutput(t *testing.T, c *framework.Cluster, texts ...string) {
	t.Helper()
	awaitLine(t, func() string { return c.Output(t) }, texts...)
}

// awaitLine waits for a line of output that contains all texts.
func awaitLine(t *testing.T, output func() string, texts ...string) {
	t.Helper()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(strings.Split(output(), "\n"), func(line string) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) })
		})
	}, timeout, tick, "no line has all of %q", texts)
}

func stop(t *testing.T, c *framework.Cluster, name string) {
	t.Helper()
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
}

func TestMutualTLSOnEveryHop(t *testing.T) {
	t.Parallel()
	for _, runtime := range framework.Runtimes() {
		t.Run(runtime.Name, func(t *testing.T) {
			if runtime.Oracle {
				need.FullRun(t)
			}
			t.Parallel()
			c := runtime.Start(t, framework.Options{TLS: true})
			for _, endpoint := range c.Endpoints() {
				exercise(t, c.ClientAt(t, endpoint))
				code, body := c.Get(t, endpoint+"/health")
				require.Equal(t, http.StatusOK, code, body)
			}
			_, stderr, err := c.Etcdctl(t, "endpoint", "health")
			require.NoError(t, err, stderr)
			if !runtime.Oracle {
				table := awaitHealthy(t, framework.HostPort(t, c.Endpoints()[0]), c.TLSFlags(t, "operator")...)
				require.Contains(t, table, "https://127.0.0.1:")
			}
			if runtime.Name == "split" {
				checkInnerPorts(t, c)
			}
		})
	}
}

func TestJoiningFromASnapshot(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{
			TLS: true, Args: []string{"--snapshot-count=5", "--snapshot-catchup-entries=1"},
		})
		client := c.Client(t)
		truncated := regexp.MustCompile(`(?m)^holdfast_raft_log_begins_index \d\d`)
		require.Eventually(t, func() bool { // the log is truncated after the database has committed
			_, err := client.Put(bounded(t), "key", "value")
			_, metrics := c.Get(t, c.ClientURL("s1")+"/metrics")
			return err == nil && truncated.MatchString(metrics)
		}, timeout, time.Millisecond)
		added, err := client.MemberAddAsLearner(bounded(t), []string{c.Reserve(t, "s2")})
		require.NoError(t, err)
		c.Join(t, "s2", added.Members)
		_, metrics := c.Get(t, c.ClientURL("s2")+"/metrics")
		require.Regexp(t, `(?m)^etcd_network_snapshot_receive_success\{.*\} [1-9]`, metrics)
	})
}

// checkInnerPorts checks that the admin ports and NATS of a split system work, and that no peer port
// accepts a client's certificate.
func checkInnerPorts(t *testing.T, c *framework.Cluster) {
	t.Helper()
	_, err := pb.NewMaintenanceClient(c.Conn(t, c.AdminURL("n1"))).Status(bounded(t), &pb.StatusRequest{})
	require.NoError(t, err)
	client := c.TLSConfig(t, "client")
	client.RootCAs.AppendCertsFromPEM(c.Credentials.PeerCA.Pair().Cert)
	for _, name := range []string{"n1", "hub1", "lease1"} {
		require.ErrorContains(t, probe(t, c.PeerURL(name), client), "tls: unknown certificate authority", name)
		require.Eventually(t, func() bool {
			_, metrics := framework.Get(t, fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports[name].Metrics))
			return strings.Contains(metrics, "holdfast_bus_connected 1")
		}, timeout, tick, name)
	}
}

// probe sends an HTTP request on a new connection, and returns nil if there is any response. It reads
// before it reports a failed write, because TLS 1.3 refuses a client only after its handshake.
func probe(t *testing.T, url string, config *tls.Config) error {
	t.Helper()
	config = config.Clone()
	if len(config.Certificates) > 0 { // present it even if the server does not list its CA
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &config.Certificates[0], nil }
	}
	conn, err := dial.TLS(bounded(t), framework.HostPort(t, url), config)
	if err != nil {
		return err
	}
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
	_, _ = io.WriteString(conn, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
	_, err = conn.Read(make([]byte, 1))
	return err
}
