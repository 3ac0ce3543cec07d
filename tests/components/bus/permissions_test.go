package bus

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// shippedServer is a nats-server that runs deploy/nats/secure.conf.
type shippedServer struct {
	*server
	routeURL, monitorURL string
}

// startShipped changes nothing in the file but its three ports. The server presents the given
// certificate and opens a route to each URL.
func startShipped(t *testing.T, files certs.Config, routes ...string) shippedServer {
	t.Helper()
	root, err := framework.Root()
	require.NoError(t, err)
	ports, err := runner.FreePorts(t.Context(), host)
	require.NoError(t, err)
	route, monitor := net.JoinHostPort(host, strconv.Itoa(ports["n1"].Peer)), net.JoinHostPort(host, strconv.Itoa(ports["nats"].Metrics))

	s := newServer(t)
	text := readFile(t, filepath.Join(root, "deploy/nats/secure.conf"))
	for port, address := range map[string]string{
		"port: 4222":      fmt.Sprintf("listen: %q", s.address),
		"http_port: 8222": fmt.Sprintf("http: %q", monitor),
		"port: 6222":      fmt.Sprintf("listen: %q\nroutes: [%s]", route, strings.Join(routes, ",")),
	} {
		require.Equal(t, 1, strings.Count(text, port))
		text = strings.Replace(text, port, address, 1)
	}
	writeFile(t, s.config, text)
	s.env = []string{"NATS_CERT_FILE=" + files.CertFile, "NATS_KEY_FILE=" + files.KeyFile, "NATS_CA_FILE=" + files.CAFile}
	s.start(t)
	return shippedServer{s, "nats://" + route, "http://" + monitor}
}

func (s shippedServer) dial(t *testing.T, files certs.Config) client {
	t.Helper()
	return dial(t, bus.NATSConfig{URL: "tls://" + s.address, TLS: loadTLS(t, files)})
}

// Every user tries to publish and subscribe on every subject, and may do only what docs/formats.md
// lists.
func TestShippedPermissions(t *testing.T) {
	dir := makeCerts(t)
	s := startShipped(t, dir.files("nats"))
	changes, leases, watched, events := bus.ChangesSubject(1), bus.LeasesSubject(1), bus.WatchedSubject(1), bus.LeaseEventsSubject(1)
	subjects := []string{changes, leases, watched, events, "forbidden.for.all"}
	for user, may := range map[string]struct{ publish, subscribe []string }{
		"consensus-node": {[]string{changes, leases}, []string{watched}},
		"watch-hub":      {[]string{watched}, []string{changes}},
		"lease-service":  {[]string{events}, []string{leases}},
		"lease-events":   {nil, []string{events}},
	} {
		t.Run(user, func(t *testing.T) {
			c := s.dial(t, dir.files(user)).awaitConnected(t)
			for _, subject := range subjects {
				c.subscribe(t, subject)
				require.NoError(t, c.Publish(subject, nil, nil))
			}
			// The server answers in order, so the errors for the last subject follow all others.
			c.awaitLog(t, deniedPublish+subjects[len(subjects)-1])
			c.awaitLog(t, deniedSubscription+subjects[len(subjects)-1])
			log := c.log.String()
			for _, subject := range subjects {
				require.Equal(t, slices.Contains(may.publish, subject), !strings.Contains(log, deniedPublish+subject), "publish on %s", subject)
				require.Equal(t, slices.Contains(may.subscribe, subject), !strings.Contains(log, deniedSubscription+subject), "subscribe to %s", subject)
			}
		})
	}
}

func TestShippedConfigurationRefusesOthers(t *testing.T) {
	dir := makeCerts(t)
	s := startShipped(t, dir.files("nats"))
	anonymous, otherCA := dir.files("watch-hub"), makeCerts(t).files("consensus-node")
	anonymous.CertFile, anonymous.KeyFile, otherCA.CAFile = "", "", anonymous.CAFile
	s.dial(t, anonymous).awaitRefused(t, "tls")
	s.dial(t, otherCA).awaitRefused(t, "tls")
	s.dial(t, dir.files("nats")).awaitRefused(t, refusedLogin) // the right CA, but no user
}

// Servers form a cluster. A service's certificate cannot open a route, which has no permissions.
func TestShippedRoutes(t *testing.T) {
	dir := makeCerts(t)
	first := startShipped(t, dir.files("nats"))
	second := startShipped(t, dir.files("nats"), first.routeURL)
	node := second.dial(t, dir.files("consensus-node")).awaitConnected(t)
	messages := first.dial(t, dir.files("watch-hub")).subscribe(t, bus.ChangesSubject(1))
	require.Eventually(t, func() bool {
		return node.Publish(bus.ChangesSubject(1), nil, nil) == nil && len(messages) > 0
	}, waitTimeout, tick, "no message crosses the route")

	withHubCertificate := startShipped(t, dir.files("watch-hub"), first.routeURL)
	require.Eventually(t, func() bool { return strings.Contains(withHubCertificate.log.String(), refusedLogin) }, waitTimeout, tick,
		"the route was not refused:\n%s", withHubCertificate.log)
}

// The real services send and receive all their messages with the shipped permissions.
func TestServicesWithShippedPermissions(t *testing.T) {
	dir := makeCerts(t)
	s := startShipped(t, dir.files("nats"))
	extra := map[string][]string{}
	for name, user := range map[string]string{
		"n1": "consensus-node", "n2": "consensus-node", "n3": "consensus-node", "hub1": "watch-hub", "lease1": "lease-service",
	} {
		files := dir.files(user)
		extra[name] = []string{
			"--nats-url", "tls://" + s.address, "--nats-ca-file", files.CAFile, "--nats-cert-file", files.CertFile, "--nats-key-file", files.KeyFile,
		}
	}
	c := framework.Split(t, framework.Options{Extra: extra, Without: []string{"nats", "hub2", "lease2"}})
	kv := c.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	watch := kv.Watch(ctx, "k", clientv3.WithCreatedNotify())
	created := <-watch
	require.True(t, created.Created, "%v", created.Err())
	id := created.Header.GetClusterId()

	// An observer on each subject shows that the services use NATS and not their fallback.
	for subject, user := range map[string]string{
		bus.ChangesSubject(id): "watch-hub", bus.LeasesSubject(id): "lease-service",
		bus.WatchedSubject(id): "consensus-node", bus.LeaseEventsSubject(id): "lease-events",
	} {
		messages := s.dial(t, dir.files(user)).subscribe(t, subject)
		require.Eventually(t, func() bool {
			_, err := kv.Grant(ctx, 60)
			return err == nil && len(messages) > 0
		}, waitTimeout, tick, "nothing is published on %s", subject)
	}
	_, err := kv.Put(ctx, "k", "v")
	require.NoError(t, err)
	require.Len(t, (<-watch).Events, 1)

	_, connections := framework.Get(t, s.monitorURL+"/connz?subs=1")
	for name := range extra {
		require.Contains(t, connections, fmt.Sprintf(`"name": %q`, name))
	}
	require.NotContains(t, c.Output(t), "Violation")
	_, metrics := framework.Get(t, fmt.Sprintf("http://%s:%d/metrics", host, c.Ports["hub1"].Metrics))
	require.Contains(t, metrics, fmt.Sprintf(`certificate_expiry_timestamp_seconds{file=%q,role="nats"}`, dir.files("watch-hub").CertFile))
}
