// Package kills runs the traffic and the validators of etcd's robustness suite while it kills and restarts
// every process of a cluster. `make test-upstream` runs it.
package kills

import (
	"context"
	"flag"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var server = flag.String("server", "", "holdfast or etcd; the tests need TESTS_BIN with traffic.test")

func TestStandalonePut(t *testing.T)        { run(t, members(), "Put") }
func TestStandaloneLeases(t *testing.T)     { run(t, members(), "Leases") }
func TestStandaloneKubernetes(t *testing.T) { run(t, members(), "Kubernetes") }
func TestSplitPut(t *testing.T)             { run(t, split, "Put") }
func TestSplitLeases(t *testing.T)          { run(t, split, "Leases") }
func TestSplitKubernetes(t *testing.T)      { run(t, split, "Kubernetes") }

type starter func(testing.TB, framework.Options) *framework.Cluster

func members() starter {
	if *server == "etcd" {
		return framework.EtcdCluster
	}
	return framework.StandaloneCluster
}

func split(tb testing.TB, options framework.Options) *framework.Cluster {
	if *server == "etcd" {
		tb.Skip("etcd has no split shape")
	}
	return framework.Split(tb, options)
}

func run(t *testing.T, start starter, kind string) {
	if *server == "" {
		t.Skip("needs the programs that `make test-upstream` builds")
	}
	c := start(t, framework.Options{Args: []string{"--watch-progress-notify-interval", "100ms"}})
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Logger: zap.NewNop()})
	require.NoError(t, err)
	defer client.Close()

	traffic := exec.CommandContext(t.Context(), framework.Program(t, "traffic.test"), "-test.v",
		"-traffic", kind, "-endpoints", strings.Join(c.Endpoints(), ","))
	traffic.Stdout, traffic.Stderr = t.Output(), t.Output()
	input, err := traffic.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, traffic.Start())
	t.Cleanup(func() { traffic.Wait() }) // after a failure, for its last output

	awaitWrites(t, client)
	for _, name := range c.Processes() {
		t.Log("killing", name)
		c.Kill(t, name, syscall.SIGKILL)
		awaitWrites(t, client)
		c.Start(t, name)
		awaitWrites(t, client)
	}
	require.NoError(t, input.Close())
	require.NoError(t, traffic.Wait())
}

// awaitWrites waits until the traffic has made 50 more revisions.
func awaitWrites(t *testing.T, client *clientv3.Client) {
	t.Helper()
	var first int64
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		response, err := client.Get(ctx, "any")
		if err != nil {
			return false
		}
		if first == 0 {
			first = response.Header.Revision
		}
		return response.Header.Revision >= first+50
	}, time.Minute, 50*time.Millisecond, "the traffic makes no progress")
}
