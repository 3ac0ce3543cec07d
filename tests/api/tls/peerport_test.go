package tls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// enableAuth adds the users root and alice, and more. Only root has permissions.
func enableAuth(t *testing.T, client *clientv3.Client, more ...string) {
	t.Helper()
	for _, user := range append(more, "root", "alice") {
		must(client.UserAddWithOptions(bounded(t), user, "", &clientv3.UserAddOptions{NoPassword: true}))
	}
	must(client.UserGrantRole(bounded(t), "root", "root"))
	must(client.AuthEnable(bounded(t)))
}

// oneCA returns kubeadm's flags for a member whose name differs from that in its certificate.
func oneCA(t *testing.T, m *member) []string {
	t.Helper()
	return append(kubeadmFlags(t, m), "--name=default", "--initial-cluster=default=https://"+m.peer)
}

// peerClient returns a client of the member's peer port.
func (m *member) peerClient(t *testing.T, config *tls.Config) consensusv1.ConsensusClient {
	t.Helper()
	conn := must(grpc.NewClient(m.peer, grpc.WithTransportCredentials(credentials.NewTLS(config))))
	t.Cleanup(func() { conn.Close() })
	return consensusv1.NewConsensusClient(conn)
}

// servesHistory reports whether the holder of a certificate gets keys from the peer port.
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

// topologies opens a stream that needs only a certificate that the peer port accepts. It returns the result of
// the first response.
func (m *member) topologies(t *testing.T, caller certs.Pair) (consensusv1.Consensus_JoinClient, error) {
	t.Helper()
	stream, err := m.peerClient(t, presenting(caller)).Join(bounded(t))
	if err == nil {
		_ = stream.Send(&consensusv1.Announcement{}) // Recv reports the failure
		_, err = stream.Recv()
	}
	return stream, err
}

func TestOnlyACertificateThatNoClientCanHaveOpensThePeerPort(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	t.Run("separate CAs", func(t *testing.T) {
		t.Parallel()
		m := newMember(t)
		m.start(t, "holdfast", m.flags())
		must((&framework.Cluster{Credentials: m.Credentials}).ClientAt(t, "https://"+m.client).Put(bounded(t), "key", ""))
		peer := must(m.PeerCA.Issue(certs.Request{CommonName: "proxy"}))
		require.True(t, m.servesHistory(t, peer))

		// During the rotation of a CA, the bundles can overlap.
		require.NoError(t, os.WriteFile(m.PeerCAFile, slices.Concat(m.PeerCA.Pair().Cert, m.ClientCA.Pair().Cert), 0o600))
		require.Eventually(t, func() bool {
			_, err := m.topologies(t, m.caller("root"))
			return err == nil
		}, timeout, tick)
		require.False(t, m.servesHistory(t, m.caller("root")))
		require.True(t, m.servesHistory(t, peer))
	})
	t.Run("allowed names", func(t *testing.T) {
		t.Parallel()
		m := newMember(t)
		m.start(t, "holdfast", append(oneCA(t, m), "--peer-cert-allowed-cn=control-plane"))
		must((&framework.Cluster{Credentials: m.Credentials}).ClientAt(t, "https://"+m.client).Put(bounded(t), "key", ""))
		require.True(t, m.servesHistory(t, m.caller("control-plane")))
		require.False(t, m.servesHistory(t, m.caller("root")))
	})
}

func TestPeerPortOfAMemberRefusesKnownClients(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	revoked := m.caller("revoked")
	m.start(t, "holdfast", append(oneCA(t, m), "--client-crl-file", m.write(t, "crl", must(m.ClientCA.CRL(revoked)))))
	client := (&framework.Cluster{Credentials: m.Credentials}).ClientAt(t, "https://"+m.client)
	must(client.Put(bounded(t), "key", "secret"))
	connects := func(caller certs.Pair) bool {
		_, err := m.topologies(t, caller)
		return err == nil
	}
	require.False(t, connects(revoked))

	stream, err := m.topologies(t, m.caller("alice"))
	require.NoError(t, err, "auth is off")
	enableAuth(t, client, "default", "control-plane")
	for err == nil {
		_, err = stream.Recv()
	}
	require.Equal(t, codes.Unavailable, status.Code(err), "the open connection is closed")

	require.False(t, connects(m.caller("alice")))
	require.False(t, connects(must(m.ClientCA.Issue(certs.Request{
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
		require.True(t, connects(caller), what)
		require.False(t, m.servesHistory(t, caller), what)
	}
}
