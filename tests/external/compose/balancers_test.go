package compose

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

//nolint:gochecknoglobals // a flag
var balancersFlag = flag.String("balancers", "haproxy nginx",
	"the load balancers to test, separated by spaces: haproxy, passthrough or nginx, each with an optional =IMAGE")

// TestBalancers scales, stops, kills and freezes proxies behind each load balancer.
func TestBalancers(t *testing.T) {
	for balancer := range strings.FieldsSeq(*balancersFlag) {
		t.Run(balancer, func(t *testing.T) {
			e := newEngine(t)
			http1 := e.useBalancer(t, balancer)
			defer e.down(t)
			e.up(t, nil)
			e.healthy(t, e.containers(t, "proxy")[0])
			e.healthy(t, e.containers(t, "haproxy")[0])
			for _, page := range []string{http1 + "/version", e.address("HOLDFAST_CONSOLE_PORT") + "/api/load"} {
				code, body := framework.Get(t, "http://"+page)
				require.Equal(t, http.StatusOK, code, "%s: %s", page, body)
			}
			h := startHolders(t, e.dialer(t))
			defer h.stop()
			refusalHasItsError(t, h.clients[0])
			e.streamsSpread(t, h)
			for _, fault := range []struct {
				name string
				do   func(t *testing.T, service, container string) (heal func())
			}{{"stopped", e.stop}, {"killed", e.kill}, {"frozen", e.freeze}} {
				proxy := e.busiestProxy(t)
				heal := fault.do(t, "proxy", proxy)
				h.intact(t, "a proxy was "+fault.name)
				if fault.name == "stopped" {
					require.Zero(t, h.failedPuts.Load(), "puts failed while proxies started and stopped")
				}
				heal()
				e.healthy(t, proxy)
			}
		})
	}
}

// A client's watch stays on its old connection when the proxy asks it to reconnect, so the client then has two.
func TestBalancersTakeTwoConnectionsOfEachClient(t *testing.T) {
	const clients = 4500 // HAProxy needs four open files for each
	e := newEngine(t)
	defer e.down(t)
	e.up(t, nil)
	for _, proxy := range e.containers(t, "proxy") {
		e.healthy(t, proxy)
	}
	balancer := e.containers(t, "haproxy")[0]
	e.healthy(t, balancer)
	url := "http://" + e.ip(t, balancer) + ":2379/version"
	for i := range 2 * clients {
		client := &http.Client{Transport: &http.Transport{}, Timeout: recoverTimeout}
		t.Cleanup(client.CloseIdleConnections)
		response, err := client.Get(url)
		require.NoError(t, err, "connection %d", i+1)
		_, err = io.Copy(io.Discard, response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusOK, response.StatusCode)
	}
}

// useBalancer adds the Compose files for one entry of -balancers, and returns its address for HTTP/1.
func (e *engine) useBalancer(t *testing.T, balancer string) (http1 string) {
	t.Helper()
	kind, image, _ := strings.Cut(balancer, "=")
	e.compose = append(e.compose, "--file", "docker-compose.yml")
	http1 = e.address("HOLDFAST_CLIENT_PORT")
	switch kind {
	case "nginx":
		e.compose = append(e.compose, "--file", "deploy/nginx/compose.yml")
		http1 = e.address("HOLDFAST_HTTP1_PORT")
	case "passthrough":
		e.override(t, "haproxy", `volumes: ["./deploy/haproxy/passthrough.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]`)
	default:
		require.Equal(t, "haproxy", kind, "-balancers")
		if image != "" {
			e.compose = append(e.compose, "--file", "deploy/haproxy/compose.yml")
		}
	}
	if image != "" {
		e.override(t, "haproxy", fmt.Sprintf("image: %q", image))
	}
	return http1
}

// override adds a Compose file with one setting of a service.
func (e *engine) override(t *testing.T, service, setting string) {
	t.Helper()
	e.compose = append(e.compose, "--file", overrideFile(t, service, setting))
}

func overrideFile(t *testing.T, service, setting string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "override.yml")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "services: {%s: {%s}}", service, setting), 0o600))
	return path
}

// dialer returns a function that connects a new client to the load balancer.
func (e *engine) dialer(t *testing.T) func() *clientv3.Client {
	t.Helper()
	return func() *clientv3.Client { return (&load{address: e.address("HOLDFAST_CLIENT_PORT")}).dial(t, "").Client }
}

// stop shuts the container down gracefully.
func (e *engine) stop(t *testing.T, _, container string) (heal func()) {
	t.Helper()
	e.must(t, "docker", "stop", container)
	return func() { e.must(t, "docker", "start", container) }
}

// busiestProxy returns the proxy that has the most streams of both kinds.
func (e *engine) busiestProxy(t *testing.T) (busiest string) {
	t.Helper()
	most := 0
	for _, proxy := range e.containers(t, "proxy") {
		open := e.openStreams(t, proxy)
		if n := min(open["Watch"], open["LeaseKeepAlive"]); n > most {
			busiest = proxy
			most = n
		}
	}
	require.NotEmpty(t, busiest, "no proxy has both watches and keepalives")
	return busiest
}
