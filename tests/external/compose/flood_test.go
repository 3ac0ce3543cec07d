package compose

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// TestTourUnderFullLoad follows the second half of docs/getting-started.md.
func TestTourUnderFullLoad(t *testing.T) {
	e := newEngine(t)
	if !*jaegerFlag {
		t.Skip("needs Jaeger")
	}
	need.That(t, os.Geteuid() == 0, "needs root, to drop the packets of a container")
	defer e.down(t)
	e.up(t, scales{"proxy": 2, "watch-hub": 1, "lease-service": 1})
	for _, service := range []string{"haproxy", "jaeger"} {
		e.healthy(t, e.containers(t, service)[0])
	}
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	e.inRotation(ctx, t, 2)
	dial := func() *clientv3.Client { return (&load{address: e.address("HOLDFAST_CLIENT_PORT")}).dial(t, "").Client }
	backup := e.containers(t, "backup")[0]
	ctl := func(args ...string) (string, error) {
		return e.run(t.Context(), append([]string{"docker", "exec", backup, "/service", "ctl"}, args...)...)
	}

	stopFlood := flood(t, dial)
	_, err := ctl("--endpoints=haproxy:2379", "put", "/orders/42", "paid")
	require.NoError(t, err)
	put := e.find(t, "holdfast.key:/orders/42")
	t.Logf("the put under load, kept as %v:\n%s", put.tag("holdfast.kept"), put)

	e.streamsLeaveASilentProxy(t, dial, e.cutFromPeers)
	stopFlood()

	_, err = ctl("--endpoints=haproxy:2379", "endpoint", "hashkv", "--cluster")
	require.ErrorContains(t, err, "--listen-admin-urls")
	hashes, err := ctl("--endpoints=consensus-1:2381,consensus-2:2381,consensus-3:2381", "endpoint", "hashkv")
	require.NoError(t, err)
	require.Len(t, strings.Split(hashes, "\n"), 3)

	e.must(t, "docker", "kill", e.containers(t, "consensus-2")[0], e.containers(t, "consensus-3")[0])
	_, err = ctl("--endpoints=haproxy:2379", "put", "/orders/43", "paid")
	require.Error(t, err)
	failed := e.find(t, "holdfast.key:/orders/43", "holdfast.kept:failed")
	require.Equal(t, true, failed.tag("error"))
	// The offline image is built from Jaeger's Go module, which is older than the search for errors.
	version := e.must(t, "docker", "inspect", "--format", `{{index .Config.Labels "org.opencontainers.image.version"}}`,
		e.containers(t, "jaeger")[0])
	if !strings.HasPrefix(version, "v1.") {
		e.find(t, "holdfast.key:/orders/43", "error:true")
	}
}

// cutFromPeers drops the packets from the container to all peer ports. The balancer still reaches it.
func (e *engine) cutFromPeers(t *testing.T, _, container string) (heal func()) {
	t.Helper()
	pid := e.must(t, "docker", "inspect", "--format", "{{.State.Pid}}", container)
	change := func(action string) {
		e.must(t, "nsenter", "--target", pid, "--net",
			"iptables", action, "OUTPUT", "-p", "tcp", "--dport", "2380", "-j", "DROP")
	}
	change("--append")
	return func() { change("--delete") }
}

// flood writes as fast as it can on several connections, until stop is called. It returns once that is under way.
func flood(t *testing.T, dial func() *clientv3.Client) (stop func()) {
	t.Helper()
	const connections, callsEach, putsFirst = 20, 10, 20
	ctx, cancel := context.WithCancel(t.Context())
	var begun, running sync.WaitGroup
	for range connections {
		client := dial()
		for call := range callsEach {
			begun.Add(1)
			running.Go(func() {
				for n := 0; ctx.Err() == nil || n <= putsFirst; n++ {
					if n == putsFirst {
						begun.Done()
					}
					_, _ = client.Put(ctx, fmt.Sprint("flood/", call), "v") // some fail during a fault
				}
			})
		}
	}
	begun.Wait()
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// find waits for a trace of a proxy that has the tags, each written as name:value.
func (e *engine) find(t *testing.T, tags ...string) *jaegerTrace {
	t.Helper()
	var found []jaegerTrace
	require.Eventually(t, func() bool {
		var err error
		found, err = e.traces(t.Context(), url.Values{"service": {"proxy"}, "tag": tags})
		return err == nil && len(found) > 0
	}, traceTimeout, pollPause, "no trace has %v", tags)
	return &found[0]
}
