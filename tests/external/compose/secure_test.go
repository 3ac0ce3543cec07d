package compose

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

// TestSecureSystem starts docker-compose.secure.yml and uses every hop. The client's certificate
// decides its rights, which shows that it reaches the proxy through HAProxy.
func TestSecureSystem(t *testing.T) {
	e := newEngine(t)
	dir := filepath.Join(t.TempDir(), "certs")
	defer e.down(t)
	e.upSecure(t, dir, 2)

	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	root := e.dialTLS(t, clientFiles(dir, "root"))
	require.EventuallyWithT(t, func(t *assert.CollectT) { // until HAProxy has checked the proxy
		status, err := root.AuthStatus(ctx)
		require.NoError(t, err)
		require.True(t, status.Enabled)
	}, recoverTimeout, pollPause)
	addUser(ctx, t, root, "alice", "app/")
	alice := e.dialTLS(t, clientFiles(dir, "user-alice"))
	useEveryService(ctx, t, alice, "app/key")
	_, err := alice.Put(ctx, "other", "v")
	require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)

	anonymous := e.dialTLS(t, certs.Config{CAFile: clientFiles(dir, "root").CAFile})
	short, cancelShort := context.WithTimeout(ctx, time.Second)
	defer cancelShort()
	_, err = anonymous.Get(short, "app/key")
	require.ErrorIs(t, err, context.DeadlineExceeded, "a client without a certificate never gets a connection")

	// The services would also work without NATS, so check that they use it.
	for _, service := range []string{"consensus-1", "watch-hub", "lease-service"} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			log, err := e.run(ctx, append(e.compose, "logs", "--no-color", service)...)
			require.NoError(t, err)
			require.Contains(t, log, "bus connected")
			require.NotContains(t, log, "Violation")
		}, recoverTimeout, pollPause, service)
	}

	e.streamsLeaveASilentProxy(t, func() *clientv3.Client { return e.dialTLS(t, clientFiles(dir, "root")) }, e.freeze)
	e.backsUp(t, root)
}

// upSecure writes certificates to dir, starts the secure system and waits until it is healthy.
func (e *engine) upSecure(t *testing.T, dir string, proxies int) {
	t.Helper()
	e.must(t, "bin/certs", "--dir", dir, "--user", "alice")
	e.project += "-secure"
	e.compose = append(e.compose, "--file", "docker-compose.yml", "--file", "docker-compose.secure.yml")
	e.env = []string{"HOLDFAST_CERTS_DIR=" + dir}
	e.up(t, scales{"proxy": proxies})
	for _, service := range append(updatedServices(), "haproxy", "nats") {
		e.healthy(t, e.containers(t, service)[0])
	}
}

func clientFiles(dir, user string) certs.Config {
	path := func(name string) string { return filepath.Join(dir, user, name) }
	return certs.Config{CAFile: path("client-ca.crt"), CertFile: path("client.crt"), KeyFile: path("client.key")}
}

// dialTLS returns a client of the load balancer.
func (e *engine) dialTLS(t *testing.T, files certs.Config) *clientv3.Client {
	t.Helper()
	store, err := certs.Load(files, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + e.address("HOLDFAST_CLIENT_PORT")}, TLS: store.ClientConfig(), Logger: zap.NewNop(),
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// addUser adds a user without a password that may read and write the keys with a prefix.
func addUser(ctx context.Context, t *testing.T, root *clientv3.Client, name, prefix string) {
	t.Helper()
	_, err := root.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true})
	require.NoError(t, err)
	_, err = root.RoleAdd(ctx, name)
	require.NoError(t, err)
	_, err = root.RoleGrantPermission(ctx, name, prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermReadWrite))
	require.NoError(t, err)
	_, err = root.UserGrantRole(ctx, name, name)
	require.NoError(t, err)
}

// useEveryService makes calls that need a node, a watch-hub and a lease-service.
func useEveryService(ctx context.Context, t *testing.T, client *clientv3.Client, key string) {
	t.Helper()
	lease, err := client.Grant(ctx, 60)
	require.NoError(t, err)
	put, err := client.Put(ctx, key, "v", clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	require.NoError(t, err)
	response := <-client.Watch(ctx, key, clientv3.WithRev(put.Header.Revision))
	require.NoError(t, response.Err())
	require.Len(t, response.Events, 1)
}
