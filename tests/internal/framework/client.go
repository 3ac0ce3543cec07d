package framework

import (
	"context"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	dialTimeout = 10 * time.Second
	// answerTimeout exceeds the 7 s that /readyz itself may wait.
	answerTimeout = 30 * time.Second
)

// Client returns a client for all client URLs. It is closed when the test ends.
func (c *Cluster) Client(tb testing.TB) *clientv3.Client {
	tb.Helper()
	return c.ClientAt(tb, c.Endpoints()...)
}

// ClientAt returns a client for the given URLs only.
func (c *Cluster) ClientAt(tb testing.TB, endpoints ...string) *clientv3.Client {
	tb.Helper()
	return c.ClientWith(tb, nil, endpoints...)
}

// ClientWith is like ClientAt, with additional dial options.
func (c *Cluster) ClientWith(tb testing.TB, options []grpc.DialOption, endpoints ...string) *clientv3.Client {
	tb.Helper()
	return newClient(tb, clientv3.Config{Endpoints: endpoints, DialOptions: options, TLS: c.TLSConfig(tb, "")})
}

// reconnectSoon limits the backoff between connection attempts. With gRPC's defaults, a client ignores a
// server for up to two minutes after its return, and a test would blame the cluster.
func reconnectSoon() grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second}, MinConnectTimeout: answerTimeout,
	})
}

func newClient(tb testing.TB, config clientv3.Config) *clientv3.Client {
	tb.Helper()
	config.DialTimeout, config.Logger = dialTimeout, zap.NewNop()
	config.DialOptions = append([]grpc.DialOption{reconnectSoon(), dial.Option(), strict.Watches()}, config.DialOptions...)
	client, err := clientv3.New(config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// Conn returns a plain gRPC connection to one client URL, without clientv3's retries. It is closed
// when the test ends.
func (c *Cluster) Conn(tb testing.TB, endpoint string) *grpc.ClientConn {
	tb.Helper()
	return c.ConnAs(tb, "", endpoint)
}

// Dial returns a plain gRPC connection to host:port. It is closed when the test ends.
func Dial(tb testing.TB, hostPort string) *grpc.ClientConn {
	tb.Helper()
	return connect(tb, hostPort, insecure.NewCredentials())
}

func connect(
	tb testing.TB, hostPort string, transport credentials.TransportCredentials, more ...grpc.DialOption,
) *grpc.ClientConn {
	tb.Helper()
	const responseBytesMax = 64 << 20
	more = append(more, grpc.WithTransportCredentials(transport), reconnectSoon(), dial.Option(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)), strict.Watches())
	conn, err := grpc.NewClient(dial.Target(hostPort), more...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Etcdctl runs etcdctl against all client URLs and returns its output. The package must pass
// "etcdctl" to Main.
func (c *Cluster) Etcdctl(tb testing.TB, args ...string) (stdout, stderr string, err error) {
	tb.Helper()
	if world.Current() != nil {
		tb.Fatal("etcdctl would dial real sockets, so it cannot reach a simulated cluster: use clientv3 or real processes")
	}
	ctx, cancel := context.WithTimeout(tb.Context(), time.Minute)
	defer cancel()
	args = slices.Concat([]string{"--endpoints", strings.Join(c.Endpoints(), ",")}, c.TLSFlags(tb, ""), args)
	cmd := exec.CommandContext(ctx, Program(tb, "etcdctl"), args...)
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// Get sends an HTTP GET request and returns the status code and body.
func Get(tb testing.TB, url string) (code int, body string) {
	tb.Helper()
	return get(tb, http.DefaultClient, url)
}

func get(tb testing.TB, client *http.Client, url string) (code int, body string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), answerTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		tb.Fatal(err)
	}
	response, err := client.Do(request)
	if err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		tb.Fatal(err)
	}
	return response.StatusCode, string(data)
}
