package harness

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// GRPCProxy starts a real `etcd grpc-proxy` in front of a cluster without TLS, and returns its URL.
// The package must pass "etcd" to framework.Main.
func GRPCProxy(tb testing.TB, c *framework.Cluster) string {
	tb.Helper()
	return GRPCProxyAt(tb, c.Endpoints()...)
}

// GRPCProxyAt is GRPCProxy for the given endpoints only.
func GRPCProxyAt(tb testing.TB, endpoints ...string) string {
	tb.Helper()
	ports, err := runner.FreePorts(tb.Context(), "127.0.0.1")
	require.NoError(tb, err)
	address := fmt.Sprintf("127.0.0.1:%d", ports["proxy1"].Client)
	framework.StartProcess(tb, runner.Process{
		Name: "grpc-proxy", Path: framework.Program(tb, "etcd"), Ready: "http://" + address + "/health",
		Args: []string{
			"grpc-proxy", "start", "--endpoints", strings.Join(endpoints, ","),
			"--listen-addr", address, "--advertise-client-url", address, "--data-dir", tb.TempDir(),
		},
	})
	return "http://" + address
}
