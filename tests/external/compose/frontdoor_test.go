package compose

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// refusalHasItsError checks a response that consists only of trailers.
func refusalHasItsError(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	_, err := client.Put(ctx, "refused", "v", clientv3.WithLease(0x3039))
	require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
}

// onlyTheBalancerNamesClients sends the PROXY protocol from another address of the Compose network.
func (e *engine) onlyTheBalancerNamesClients(t *testing.T) {
	t.Helper()
	proxy := e.containers(t, "proxy")[0]
	e.recovered(t, proxy)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", e.ip(t, proxy)+":12379")
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(recoverTimeout)))
	_, _ = fmt.Fprint(conn, "PROXY TCP4 192.0.2.7 192.0.2.8 1 2\r\nGET /version HTTP/1.0\r\n\r\n")
	response, err := io.ReadAll(conn)
	if err != nil {
		require.ErrorIs(t, err, syscall.ECONNRESET)
	}
	require.Empty(t, response)
}

// unreadyProxyGetsNoClient adds a proxy that reaches no node, and connects clients until HAProxy has checked it.
func (e *engine) unreadyProxyGetsNoClient(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	e.inRotation(ctx, t, len(e.containers(t, "proxy")))
	name := e.project + "-unready"
	e.must(t, slices.Concat(e.compose, []string{
		"run", "--detach", "--no-deps", "--use-aliases", "--name", name,
		"-e", "HOLDFAST_CONSENSUS_ENDPOINTS=http://127.0.0.1:1", "proxy",
	})...)
	defer e.must(t, "docker", "rm", "--force", name)
	for !slices.ContainsFunc(e.servers(ctx, t), func(s server) bool { return s.backend == "proxies" && s.failing }) {
		assert.Equal(t, http.StatusOK, e.connect(ctx, t))
	}
	_, err := new(net.Dialer).DialContext(ctx, "tcp", e.ip(t, name)+":12379")
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
}

// connect opens a new connection to the balancer, and returns the status of its proxy's health check.
func (e *engine) connect(ctx context.Context, t *testing.T) int {
	t.Helper()
	url := "http://" + e.address("HOLDFAST_CLIENT_PORT") + "/health?cached=true&serializable=true"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	require.NoError(t, err)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return response.StatusCode
}

// servesWithoutALeader kills two members, and reads through a new connection.
func (e *engine) servesWithoutALeader(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	for _, member := range []string{"consensus-2", "consensus-3"} {
		e.must(t, "docker", "kill", e.containers(t, member)[0])
	}
	for len(e.connections(ctx, t)) > 0 {
		time.Sleep(pollPause)
	}
	client := e.dialer(t)()
	_, err := client.Get(ctx, "key", clientv3.WithSerializable())
	require.NoError(t, err)
	_, err = client.Put(clientv3.WithRequireLeader(ctx), "key", "v")
	require.ErrorIs(t, err, rpctypes.ErrNoLeader)
}
