package bus

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// startEmbedded starts a standalone process whose NATS server uses TLS, and returns the server's
// address.
func startEmbedded(t *testing.T, files certs.Config, args ...string) (*framework.Cluster, string) {
	t.Helper()
	ports, err := runner.FreePorts(t.Context(), host)
	require.NoError(t, err)
	address := net.JoinHostPort(host, strconv.Itoa(ports["nats"].Client))
	args = append(args, "--bus-listen", address, "--bus-cert-file", files.CertFile, "--bus-key-file", files.KeyFile)
	return framework.Standalone(t, framework.Options{Args: args}), address
}

// requireReadOnly checks that the subscriber receives changes, and that a forged one, which would
// make the watch-hub skip all real revisions, has no effect.
func requireReadOnly(t *testing.T, c *framework.Cluster, subscriber client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	kv := c.Client(t)
	watch := kv.Watch(ctx, "k", clientv3.WithCreatedNotify())
	created := <-watch
	require.True(t, created.Created, "%v", created.Err())
	id := created.Header.GetClusterId()

	messages := subscriber.awaitConnected(t).subscribe(t, bus.ChangesSubject(id))
	require.Eventually(t, func() bool { return len(messages) > 0 }, waitTimeout, tick, "no heartbeat arrives")
	forged, err := proto.Marshal(&feedv1.Message{Version: 1, ClusterId: id, HasLeader: true, LastRevision: 1 << 62})
	require.NoError(t, err)
	require.NoError(t, subscriber.Publish(bus.ChangesSubject(id), nil, forged))
	subscriber.awaitLog(t, deniedPublish+bus.ChangesSubject(id))

	_, err = kv.Put(ctx, "k", "v")
	require.NoError(t, err)
	require.Len(t, (<-watch).Events, 1)
}

func TestEmbeddedMutualTLS(t *testing.T) {
	dir, renewed := makeCerts(t), makeCerts(t)
	c, address := startEmbedded(t, dir.files("nats"), "--bus-trusted-ca-file", dir.files("nats").CAFile)
	with := func(files certs.Config) client {
		return dial(t, bus.NATSConfig{URL: "tls://" + address, TLS: loadTLS(t, files)})
	}
	requireReadOnly(t, c, with(dir.files("consensus-node")))
	with(certs.Config{CAFile: dir.files("nats").CAFile}).awaitRefused(t, "tls")

	later := with(renewed.files("lease-events"))
	later.awaitRefused(t, "certificate signed by unknown authority")
	replaceFiles(t, dir.files("nats"), renewed.files("nats"))
	later.awaitConnected(t)
}

func TestEmbeddedUsers(t *testing.T) {
	dir, known, unknown := makeCerts(t), newNKey(t, nkeys.PrefixByteUser), newNKey(t, nkeys.PrefixByteUser)
	users := fmt.Sprintf("# subscribers\nmirror:s3cret >\n%s holdfast.*.lease.events\n", known.public)
	usersFile := writeFile(t, filepath.Join(t.TempDir(), "users"), users)
	c, address := startEmbedded(t, dir.files("nats"), "--bus-users-file", usersFile, "--log-level", "debug")
	store := loadTLS(t, certs.Config{CAFile: dir.files("nats").CAFile})
	withPassword := func(userinfo string) client {
		return dial(t, bus.NATSConfig{URL: "tls://" + userinfo + address, TLS: store})
	}
	withNKey := func(key nkey) client {
		return dial(t, bus.NATSConfig{URL: "tls://" + address, TLS: store, NKeyFile: writeFile(t, filepath.Join(t.TempDir(), "user.nk"), key.seed)})
	}
	requireReadOnly(t, c, withPassword("mirror:s3cret@"))

	limited := withNKey(known).awaitConnected(t)
	limited.subscribe(t, bus.LeaseEventsSubject(1))
	limited.subscribe(t, bus.ChangesSubject(1))
	limited.awaitLog(t, deniedSubscription+bus.ChangesSubject(1))
	require.NotContains(t, limited.log.String(), bus.LeaseEventsSubject(1))

	for _, userinfo := range []string{"", "mirror:wrong@", "holdfast:s3cret@", "s3cret@", known.public + ":@"} {
		withPassword(userinfo).awaitRefused(t, refusedLogin)
	}
	later := withNKey(unknown)
	later.awaitRefused(t, refusedLogin)
	writeFile(t, usersFile, users+unknown.public+" >\n")
	later.awaitConnected(t)

	writeFile(t, usersFile, "a line without a login\n")
	require.Eventually(t, func() bool { // the file is read at a login
		withPassword("mirror:s3cret@")
		return strings.Contains(c.Output(t), "new subscribers are refused")
	}, waitTimeout, 500*time.Millisecond)
	withPassword("mirror:s3cret@").awaitRefused(t, refusedLogin)
	require.NotContains(t, c.Output(t), "s3cret")
}
