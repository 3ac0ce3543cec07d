package sidedoors

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func stop(t *testing.T, c *framework.Cluster, name string) {
	t.Helper()
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
}

// requireWatchedWrite needs a proxy, the leader and a hub.
func requireWatchedWrite(t *testing.T, client *clientv3.Client) {
	t.Helper()
	revision := must(client.Put(t.Context(), "key", "")).Header.GetRevision()
	require.NotEmpty(t, (<-client.Watch(t.Context(), "key", clientv3.WithRev(revision))).Events)
}

func TestAuthNeedsASecretInEveryProcess(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{WithoutSecret: true, Without: []string{"hub2", "lease2"}})
		client := c.Client(t)
		must(client.UserAdd(t.Context(), "root", "password"))
		must(client.UserGrantRole(t.Context(), "root", "root"))
		secret := filepath.Join(t.TempDir(), "secret")
		// The callers get the secret first, and then nothing is refused.
		for _, name := range []string{"proxy1", "proxy2", "hub1", "lease1", "n1", "n2", "n3"} {
			require.Eventually(t, func() bool {
				_, err := client.AuthEnable(t.Context())
				require.Error(t, err)
				return strings.Contains(err.Error(), "--cluster-secret-file")
			}, timeout, tick)
			stop(t, c, name)
			c.Restart(t, name, "--cluster-secret-file="+secret, "--create-cluster-secret=true")
			requireWatchedWrite(t, client)
		}
		must(client.AuthEnable(t.Context()))
		root := harness.Login(t, "root", "password", c.Endpoints()...)
		requireWatchedWrite(t, root)
		require.Eventually(t, func() bool {
			output, code := harness.Holdfast(t, "status", "--endpoints", c.Endpoints()[0], "--user", "root:password")
			return code == 0 && strings.Contains(output, "changes use direct streams")
		}, timeout, tick)

		stop(t, c, "n3")
		code, output := c.Exits(t, "n3")
		require.Equal(t, failure.ExitInput, code)
		require.Contains(t, output, "auth is enabled: the peer URL "+c.PeerURL("n3"))
		require.Contains(t, output, "--cluster-secret-file")
	})
}

func TestAProxyThatRequiresCertificatesDoesNotStartBesideAnOpenPort(t *testing.T) {
	t.Parallel()
	credentials := framework.NewCredentials(t)
	for name, c := range map[string]struct {
		restriction
		secret bool
		remedy string
	}{
		"peer port":  {remedy: "--cluster-secret-file"},
		"one CA":     {restriction: restriction{peers: "shared"}, remedy: "--peer-cert-allowed-cn"},
		"admin port": {secret: true, remedy: "--listen-admin-urls"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := setUp{c.restriction, credentials}.splitOptions()
			options.WithoutSecret, options.Without = !c.secret, []string{"hub2", "lease2"}
			if !c.secret {
				for _, node := range []string{"n1", "n2", "n3"} {
					options.Extra[node] = append(options.Extra[node], "--listen-admin-urls=")
				}
			}
			cluster := framework.Split(t, options)
			stop(t, cluster, "proxy2")
			url := strings.Replace(cluster.ClientURL("proxy2"), "http://", "https://", 1)
			flags := append(setUp{restriction{certificates: true}, credentials}.clientFlags(), "--listen-client-urls", url)
			code, output := cluster.Exits(t, "proxy2", flags...)
			require.Equal(t, failure.ExitInput, code)
			require.Contains(t, output, c.remedy)
			requireWatchedWrite(t, cluster.ClientAt(t, cluster.ClientURL("proxy1")))
			require.Len(t, cluster.Running(), len(cluster.Processes())-1, "only that proxy has exited")
		})
	}
}

func TestAProxyNeedsTheSecretOfAStandaloneMember(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	own, theirs := filepath.Join(dir, "own"), filepath.Join(dir, "theirs")
	const asSaved = "\ufeffthe member's first secret\r\n\r\nthe member's second secret\r\n"
	require.NoError(t, os.WriteFile(own, []byte(asSaved), 0o600))
	require.NoError(t, os.WriteFile(theirs, []byte("the secret of another cluster"), 0o600))
	c := framework.Standalone(t, framework.Options{Args: []string{"--cluster-secret-file", own}})
	must(c.Client(t).Put(t.Context(), secretKey, secretValue))
	url := "http://" + framework.HostPort(t, c.Reserve(t, "proxy1"))
	proxy := framework.StartProcess(t, runner.Process{Name: "proxy", Path: framework.Program(t, "proxy"), Args: []string{
		"--consensus-endpoints", c.PeerURL("s1"), "--listen-client-urls", url, "--cluster-secret-file", theirs,
	}})
	require.Eventually(t, func() bool { return strings.Contains(proxy.Output(t), "has not proved") }, timeout, tick)

	require.NoError(t, os.WriteFile(theirs, []byte("the member's second secret\n"), 0o600))
	require.Eventually(t, func() bool { return strings.Contains(proxy.Output(t), "ready to serve") }, timeout, tick)
	require.Equal(t, secretValue, string(must(c.ClientAt(t, url).Get(t.Context(), secretKey)).Kvs[0].GetValue()))
}
