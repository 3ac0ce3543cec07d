package tls

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// withFlags appends flags to a process's arguments, where they override earlier ones.
func withFlags(flags ...string) func(*runner.Process) {
	return func(p *runner.Process) { p.Args = slices.Concat(p.Args, flags) }
}

func secure(url string) string { return strings.ReplaceAll(url, "http://", "https://") }

// migration follows the steps of docs/security.md. After each restart the cluster must be healthy,
// and a watch and a lease that were created at the beginning must have survived.
type migration struct {
	t *testing.T
	*framework.Cluster
	// secured has the credentials, and creates the clients that use them.
	secured *framework.Cluster
	// clientURLs are the https client URLs, by process.
	clientURLs map[string]string

	endpoints []string
	client    *clientv3.Client
	lease     clientv3.LeaseID
	watch     clientv3.WatchChan
}

func newMigration(t *testing.T, c *framework.Cluster) *migration {
	t.Helper()
	m := &migration{t: t, Cluster: c, secured: &framework.Cluster{Credentials: framework.NewCredentials(t)}, clientURLs: map[string]string{}}
	m.lease = must(c.Client(t).Grant(bounded(t), 300)).ID
	m.connect(c.Endpoints())
	return m
}

// connect moves the client to other endpoints.
func (m *migration) connect(endpoints []string) {
	m.endpoints, m.client = endpoints, m.secured.ClientAt(m.t, endpoints...)
	m.watch = m.client.Watch(m.t.Context(), "restarted", clientv3.WithCreatedNotify())
	require.True(m.t, (<-m.watch).Created)
}

func (m *migration) restart(name string, flags ...string) {
	t := m.t
	stop(t, m.Cluster, name)
	m.Redefine(name, withFlags(flags...))
	m.Start(t, name)
	awaitHealthy(t, strings.Join(m.endpoints, ","), m.secured.TLSFlags(t, "")...)
	var revision int64
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		put, err := m.client.Put(bounded(t), "restarted", name)
		require.NoError(c, err)
		revision = put.Header.Revision
	}, timeout, tick)
	for seen, ctx := int64(0), bounded(t); seen < revision; {
		select {
		case response := <-m.watch:
			require.NotEmpty(t, response.Events, response.Err())
			seen = response.Events[len(response.Events)-1].Kv.ModRevision
		case <-ctx.Done():
			t.Fatalf("the watch is silent after the restart of %s", name)
		}
	}
	_, err := m.client.KeepAliveOnce(bounded(t), m.lease)
	require.NoError(t, err)
}

// certificateFlags returns the TLS flags for a process that still has http peer URLs.
func (m *migration) certificateFlags() []string {
	return append(m.secured.Credentials.Flags(), "--peer-client-cert-auth=false")
}

// addClientURL returns the flag with which a process serves clients with and without TLS.
func (m *migration) addClientURL(name string) string {
	m.clientURLs[name] = "https://" + freeAddresses(m.t)[0]
	return "--listen-client-urls=" + m.ClientURL(name) + "," + m.clientURLs[name]
}

func (m *migration) moveMember(name string, flags ...string) {
	members := must(m.client.MemberList(bounded(m.t))).Members
	url := secure(m.PeerURL(name))
	_, err := m.client.MemberUpdate(bounded(m.t), members[slices.IndexFunc(members, func(m *pb.Member) bool { return m.Name == name })].ID, []string{url})
	require.NoError(m.t, err)
	m.restart(name, append(flags, "--listen-peer-urls="+url, "--initial-advertise-peer-urls="+url)...)
}

// finish checks that every peer port requires a certificate, and that no plaintext address is in use.
func (m *migration) finish(peers ...string) {
	t := m.t
	for _, endpoint := range m.endpoints {
		exercise(t, m.secured.ClientAt(t, endpoint))
	}
	for _, name := range peers {
		require.ErrorContains(t, probe(t, m.PeerURL(name), &tls.Config{InsecureSkipVerify: true}), "certificate required")
	}
	for line := range strings.Lines(awaitHealthy(t, m.endpoints[0], m.secured.TLSFlags(t, "")...)) {
		if name, _, _ := strings.Cut(line, " "); slices.Contains(peers, name) && !strings.Contains(line, "proxy") {
			require.Contains(t, line, "https://")
		}
	}
}

func TestMovingStandaloneMembersToTLS(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		m := newMigration(t, framework.StandaloneCluster(t, framework.Options{}))
		members := m.Processes()
		for _, name := range members {
			m.restart(name, append(m.certificateFlags(), m.addClientURL(name))...)
		}
		for _, name := range members {
			m.moveMember(name)
		}
		m.connect([]string{m.clientURLs["s1"], m.clientURLs["s2"], m.clientURLs["s3"]})
		for _, name := range members {
			url := m.clientURLs[name]
			m.Redefine(name, func(p *runner.Process) { p.Ready, p.ReadyTLS = url+"/health", m.secured.TLSConfig(t, "") })
			m.restart(name, "--listen-client-urls="+url, "--advertise-client-urls="+url)
		}
		m.finish(members...)
	})
}

func TestMovingTheSplitSystemToTLS(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		m := newMigration(t, framework.Split(t, framework.Options{}))
		nodes, proxies := []string{"n1", "n2", "n3"}, []string{"proxy1", "proxy2"}
		services := []string{"hub1", "hub2", "lease1", "lease2"}
		plain := m.PeerURL("n1") + "," + m.PeerURL("n2") + "," + m.PeerURL("n3")
		for _, name := range slices.Concat(nodes, services, proxies) {
			flags := m.certificateFlags()
			if !slices.Contains(nodes, name) {
				flags = append(flags, "--consensus-endpoints="+plain+","+secure(plain))
			}
			if slices.Contains(proxies, name) {
				flags = append(flags, m.addClientURL(name))
			}
			m.restart(name, flags...)
		}
		clientURLs := []string{m.clientURLs["proxy1"], m.clientURLs["proxy2"]}
		for _, name := range nodes {
			m.moveMember(name, "--listen-admin-urls="+secure(m.AdminURL(name)),
				"--advertise-client-urls="+strings.Join(clientURLs, ","))
		}
		for _, name := range services {
			url := secure(m.PeerURL(name))
			m.restart(name, "--listen-peer-urls="+url, "--advertise-peer-urls="+url, "--consensus-endpoints="+secure(plain))
		}
		m.connect(clientURLs)
		for _, name := range proxies {
			m.restart(name, "--listen-client-urls="+m.clientURLs[name], "--consensus-endpoints="+secure(plain))
		}
		m.finish(slices.Concat(nodes, services)...)
	})
}
