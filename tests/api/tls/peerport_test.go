package tls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

const authWarning = "auth is enabled, but an inner hop is unauthenticated"

// enableAuth adds the users root and alice, and more. Only root has permissions.
func enableAuth(t *testing.T, client *clientv3.Client, more ...string) {
	t.Helper()
	for _, user := range append(more, "root", "alice") {
		must(client.UserAddWithOptions(bounded(t), user, "", &clientv3.UserAddOptions{NoPassword: true}))
	}
	must(client.UserGrantRole(bounded(t), "root", "root"))
	must(client.AuthEnable(bounded(t)))
}

// awaitWarned waits until `holdfast status` has a warning with the text for exactly the named processes.
func awaitWarned(t *testing.T, c *framework.Cluster, endpoint, text string, want ...string) {
	t.Helper()
	args := append([]string{"status", "--endpoints", endpoint}, c.TLSFlags(t, "root")...)
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		output, err := run(t, "holdfast", append(args, "-w", "json")...)
		require.NoError(ct, err, output)
		var overview struct {
			Instances []struct {
				Name     string
				Warnings []string
			}
		}
		require.NoError(ct, json.Unmarshal([]byte(output), &overview))
		var warned []string
		for _, i := range overview.Instances {
			if strings.Contains(strings.Join(i.Warnings, ""), text) && !slices.Contains(warned, i.Name) {
				warned = append(warned, i.Name)
			}
		}
		require.ElementsMatch(ct, want, warned)
	}, timeout, tick)
	table := must(run(t, "holdfast", args...))
	var named []string
	for line := range strings.Lines(table) {
		if strings.Contains(line, text) { // processes with the same problem share a line
			names, _, _ := strings.Cut(strings.TrimPrefix(line, "warning: "), ": ")
			named = append(named, strings.Split(names, ", ")...)
		}
	}
	require.ElementsMatch(t, want, named, table)
}

// oneCA returns kubeadm's flags for a member whose name differs from that in its certificate.
func oneCA(t *testing.T, m *member) []string {
	t.Helper()
	return append(kubeadmFlags(t, m), "--name=default", "--initial-cluster=default=https://"+m.peer)
}

func TestOpenPeerPortOfAMemberIsReported(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	for name, c := range map[string]struct {
		flags  func(*testing.T, *member) []string
		remedy string
	}{
		"kubeadm": {oneCA, "--peer-cert-allowed-cn"},
		"plaintext": {func(_ *testing.T, m *member) []string {
			url := "http://" + m.peer
			return m.flags("--listen-peer-urls", url, "--initial-advertise-peer-urls", url, "--initial-cluster=default="+url)
		}, "--peer-trusted-ca-file"},
		"no peer CA": {func(_ *testing.T, m *member) []string {
			return m.flags("--peer-trusted-ca-file=", "--peer-client-cert-auth=false")
		}, "--peer-trusted-ca-file"},
		"separate CAs": {flags: func(_ *testing.T, m *member) []string { return m.flags() }},
		"allowed names": {flags: func(t *testing.T, m *member) []string {
			t.Helper()
			return append(oneCA(t, m), "--peer-cert-allowed-cn=control-plane")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t)
			m.start(t, "holdfast", c.flags(t, m))
			cluster, url := &framework.Cluster{Credentials: m.Credentials}, "https://"+m.client
			if c.remedy != "" {
				m.awaitLog(t, `"warn"`, m.peer, c.remedy)
			}
			enableAuth(t, cluster.ClientAt(t, url))
			if c.remedy == "" {
				awaitWarned(t, cluster, url, "--peer-")
				require.NotContains(t, m.process.Output(), "remedy")
				return
			}
			m.awaitLog(t, authWarning, m.peer, c.remedy)
			awaitWarned(t, cluster, url, c.remedy, "default")
		})
	}
}

// Only the proxies have client flags, so the others must learn of them.
func TestOpenPeerPortsOfTheSplitSystemAreReported(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	inner := []string{"n1", "n2", "n3", "hub1", "hub2", "lease1", "lease2"}
	extra := map[string][]string{}
	for _, name := range inner {
		extra[name] = []string{"--trusted-ca-file=", "--client-cert-auth=false"}
	}
	c := framework.Split(t, framework.Options{TLS: true, Extra: extra})
	url := c.Endpoints()[0]
	awaitWarned(t, c, url, "--peer-")

	both := slices.Concat(c.Credentials.PeerCA.Pair().Cert, c.Credentials.ClientCA.Pair().Cert)
	require.NoError(t, os.WriteFile(c.Credentials.PeerCAFile, both, 0o600))
	awaitWarned(t, c, url, "--peer-cert-allowed-cn", inner...)
	enableAuth(t, c.ClientAt(t, url))
	for _, name := range inner {
		awaitOutput(t, c, name+" ", authWarning, "--peer-cert-allowed-cn")
	}
	require.NoError(t, os.WriteFile(c.Credentials.PeerCAFile, c.Credentials.PeerCA.Pair().Cert, 0o600))
	awaitWarned(t, c, url, "--peer-")
}

func TestPlaintextPeerPortsBehindAProxyWithCertificatesAreReported(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	c, m := framework.Split(t, framework.Options{}), newMember(t)
	url := "https://" + m.client
	stop(t, c, "proxy1")
	c.Redefine("proxy1", func(p *runner.Process) {
		p.Args = slices.Concat(p.Args, []string{
			"--listen-client-urls", c.Endpoints()[0] + "," + url,
			"--cert-file", m.ServerCertFile, "--key-file", m.ServerKeyFile, "--trusted-ca-file", m.ClientCAFile,
		})
	})
	c.Start(t, "proxy1")
	inner := []string{"n1", "n2", "n3", "hub1", "hub2", "lease1", "lease2"}
	awaitWarned(t, &framework.Cluster{Credentials: m.Credentials}, url, "--peer-trusted-ca-file", inner...)
	for _, name := range inner {
		awaitOutput(t, c, name+" ", "clients need a certificate, but an inner hop is unauthenticated", "--listen-peer-urls")
	}
}

// peerClient returns a client of the member's peer port.
func (m *member) peerClient(t *testing.T, config *tls.Config) consensusv1.ConsensusClient {
	t.Helper()
	conn := must(grpc.NewClient(m.peer, grpc.WithTransportCredentials(credentials.NewTLS(config))))
	t.Cleanup(func() { conn.Close() })
	return consensusv1.NewConsensusClient(conn)
}

func (m *member) servesHistory(t *testing.T, caller certs.Pair) bool {
	t.Helper()
	ctx, cancel := context.WithCancel(bounded(t))
	defer cancel()
	stream, err := m.peerClient(t, presenting(caller)).History(ctx, &consensusv1.HistoryRequest{AfterRevision: 1})
	if err == nil {
		_, err = stream.Recv()
	}
	return err == nil
}

func TestPeerPortOfAMemberRefusesKnownClients(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	revoked := m.caller("revoked")
	m.start(t, "holdfast", append(oneCA(t, m), "--client-crl-file", m.write(t, "crl", must(m.ClientCA.CRL(revoked)))))
	client := (&framework.Cluster{Credentials: m.Credentials}).ClientAt(t, "https://"+m.client)
	must(client.Put(bounded(t), "key", "secret"))
	require.False(t, m.servesHistory(t, revoked))

	feed := must(m.peerClient(t, presenting(m.caller("alice"))).Feed(bounded(t), &consensusv1.FeedRequest{}))
	_, err := feed.Recv()
	require.NoError(t, err, "auth is off")
	enableAuth(t, client, "default", "control-plane")
	for err == nil {
		_, err = feed.Recv()
	}
	require.Equal(t, codes.Unavailable, status.Code(err), "the open connection is closed")

	require.False(t, m.servesHistory(t, m.caller("alice")))
	require.False(t, m.servesHistory(t, must(m.ClientCA.Issue(certs.Request{
		CommonName: "alice", Hosts: []string{"127.0.0.1"}, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}))))
	m.awaitLog(t, "TLS handshake failed", "alice", "--peer-cert-allowed-cn")
	for what, caller := range map[string]certs.Pair{
		"root":                      m.caller("root"),
		"a service that is no user": m.caller("proxy"),
		"a member's name":           m.caller("default"),
		"the name of its own":       m.caller("control-plane"),
		"one that can serve a peer": m.caller("alice", "127.0.0.1"),
	} {
		require.True(t, m.servesHistory(t, caller), what)
	}
}
