// Package console_test checks the web console of real processes. The tests in a browser need Chromium and run
// only with the build tag browser; see `make test-console`.
package console_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast")...))
}

const (
	timeout  = time.Minute
	password = "correct-horse"
)

var bounded = testctx.Factory(timeout)

// consoleURL returns a URL with a free port.
func consoleURL(t *testing.T, scheme string) string {
	t.Helper()
	ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	return fmt.Sprintf("%s://127.0.0.1:%d", scheme, ports["proxy1"].Client)
}

func put(t *testing.T, client *clientv3.Client, key, value string, options ...clientv3.OpOption) {
	t.Helper()
	_, err := client.Put(bounded(t), key, value, options...)
	require.NoError(t, err)
}

// enableAuth adds root, and alice, who may read /team/a/ and /team/c/.
func enableAuth(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx := bounded(t)
	ok := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	for _, user := range []string{"root", "alice"} {
		ok(client.UserAdd(ctx, user, password))
		ok(client.RoleAdd(ctx, user))
		ok(client.UserGrantRole(ctx, user, user))
	}
	for _, prefix := range []string{"/team/a/", "/team/c/"} {
		ok(client.RoleGrantPermission(ctx, "alice", prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermRead)))
	}
	ok(client.AuthEnable(ctx))
}
