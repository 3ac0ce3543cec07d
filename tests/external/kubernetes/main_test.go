package kubernetes

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

var enabled = flag.Bool("kubernetes", false, "run the tests that need bin/kube-apiserver and bin/informer")

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const (
	timeout = 90 * time.Second
	poll    = 100 * time.Millisecond
)

// requireKubernetes skips the test unless it was asked for and its programs are built.
func requireKubernetes(t *testing.T) {
	t.Helper()
	if !*enabled {
		t.Skip("needs the programs that `make test-kubernetes` builds")
	}
	for _, name := range []string{"kube-apiserver", "informer"} {
		_, err := os.Stat(built(t, name))
		need.That(t, err == nil, "bin/%s is missing: run `make test-kubernetes`", name)
	}
}

// built returns the path of a program that only make builds.
func built(t *testing.T, name string) string {
	t.Helper()
	root, err := framework.Root()
	require.NoError(t, err)
	return filepath.Join(root, "bin", name)
}

// starter starts a cluster of one shape.
type starter func(testing.TB, framework.Options) *framework.Cluster

// onBothShapes runs a test on three standalone members and on the split system.
func onBothShapes(t *testing.T, test func(*testing.T, starter)) {
	requireKubernetes(t)
	t.Parallel()
	for name, start := range map[string]starter{"standalone": framework.StandaloneCluster, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start)
		})
	}
}

// await polls until check returns nil. It runs on the test's goroutine, so check may fail the test.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(poll) {
		err := check()
		if err == nil {
			return
		}
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s: %v", what, err)
	}
}

func freePort(t *testing.T) int {
	t.Helper()
	ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	return ports["proxy1"].Client
}

func localAddress(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
