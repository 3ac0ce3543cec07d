package network

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

var discard = slog.New(slog.DiscardHandler)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// signedBy returns the settings of a process that trusts ca and has a certificate for hosts.
func signedBy(t *testing.T, ca *certs.Authority, hosts ...string) (config.TLSRole, certs.Pair) {
	t.Helper()
	dir, pair := t.TempDir(), must(ca.Issue(certs.Request{Hosts: hosts}))
	r := config.TLSRole{CertFile: filepath.Join(dir, "crt"), KeyFile: filepath.Join(dir, "key"), TrustedCAFile: filepath.Join(dir, "ca")}
	require.NoError(t, pair.Write(r.CertFile, r.KeyFile))
	require.NoError(t, os.WriteFile(r.TrustedCAFile, ca.Pair().Cert, 0o600))
	return r, pair
}

func configured(t *testing.T, settings config.TLS, dataDir string) *Network {
	t.Helper()
	n := New(discard)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	require.NoError(t, n.ConfigureTLS(settings, dataDir))
	return n
}

// servePeer serves gRPC's health service on a peer URL and returns the bound address.
func servePeer(t *testing.T, n *Network, url string) string {
	t.Helper()
	s := n.Serve(grpcserver.Config{Logger: discard, Internal: true}, must(n.ListenPeers(t.Context(), config.NewURLs(config.Listen, url)))...)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		s.Stop(context.WithoutCancel(t.Context()))
		require.NoError(t, <-served)
	})
	return s.Addresses()[0].String()
}

func dial(t *testing.T, n *Network, endpoints ...string) *grpc.ClientConn {
	t.Helper()
	conn := must(n.Dial(grpcclient.Config{}, endpoints...))
	t.Cleanup(func() { conn.Close() })
	return conn
}

func call(t *testing.T, n *Network, endpoints ...string) error {
	t.Helper()
	_, err := healthpb.NewHealthClient(dial(t, n, endpoints...)).Check(t.Context(), &healthpb.HealthCheckRequest{})
	return err
}

// CVE-2020-15136.
func TestEveryAddressIsVerifiedByItsOwnName(t *testing.T) {
	ca, otherCA := must(certs.NewAuthority(certs.Request{})), must(certs.NewAuthority(certs.Request{}))
	port := func(ca *certs.Authority, hosts ...string) string {
		r, _ := signedBy(t, ca, hosts...)
		_, port, _ := net.SplitHostPort(servePeer(t, configured(t, config.TLS{Peer: r}, ""), "https://127.0.0.1:0"))
		return port
	}
	byIP, byName, foreign := port(ca, "127.0.0.1"), port(ca, "localhost"), port(otherCA, "127.0.0.1")
	r, _ := signedBy(t, ca)
	n := configured(t, config.TLS{Peer: r}, "")
	require.NoError(t, call(t, n, "https://localhost:"+byIP, "https://127.0.0.1:"+byIP))
	require.NoError(t, call(t, n, "http://127.0.0.1:"+byName, "https://localhost:"+byName))
	require.ErrorContains(t, call(t, n, "https://localhost:"+byIP, "https://127.0.0.1:"+byName), "failed to verify certificate")
	require.ErrorContains(t, call(t, n, "https://127.0.0.1:"+foreign), "TLS with 127.0.0.1:"+foreign+": tls: failed to verify certificate")
	plain := servePeer(t, New(discard), "http://127.0.0.1:0")
	require.NoError(t, call(t, n, plain))
	require.Error(t, call(t, n, "https://"+plain), "there is no fallback to plaintext")
}

func TestRevocationEndsOpenConnections(t *testing.T) {
	t.Parallel()
	ca := must(certs.NewAuthority(certs.Request{}))
	for _, side := range []string{"listener", "dialer"} {
		t.Run(side, func(t *testing.T) {
			t.Parallel()
			server, serverPair := signedBy(t, ca, "127.0.0.1")
			client, clientPair := signedBy(t, ca)
			checker, revoked := &server, clientPair
			if side == "dialer" {
				checker, revoked = &client, serverPair
			}
			checker.CRLFile = filepath.Join(t.TempDir(), "crl")
			require.NoError(t, os.WriteFile(checker.CRLFile, must(ca.CRL()), 0o600))
			url := "https://" + servePeer(t, configured(t, config.TLS{Peer: server}, ""), "https://127.0.0.1:0")
			n := configured(t, config.TLS{Peer: client}, "")
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			stream := must(healthpb.NewHealthClient(dial(t, n, url)).Watch(ctx, &healthpb.HealthCheckRequest{}))
			must(stream.Recv())

			require.NoError(t, os.WriteFile(checker.CRLFile, must(ca.CRL(revoked)), 0o600))
			_, err := stream.Recv()
			require.Equal(t, codes.Unavailable, status.Code(err))
			require.Error(t, call(t, n, url))
		})
	}
}

func TestOpenPorts(t *testing.T) {
	mutual, _ := signedBy(t, must(certs.NewAuthority(certs.Request{})))
	const plain, secure = "http://127.0.0.1:0", "https://127.0.0.1:0"
	for _, c := range []struct {
		peer config.TLSRole
		want []string
	}{
		{mutual, []string{plain}},
		{config.TLSRole{CertFile: mutual.CertFile, KeyFile: mutual.KeyFile}, []string{plain, secure}},
		{config.TLSRole{AutoTLS: true}, []string{plain, secure}},
	} {
		n := configured(t, config.TLS{Peer: c.peer}, "")
		must(n.ListenPeers(t.Context(), config.NewURLs(config.Listen, plain, secure)))
		var unverified []string
		for _, port := range n.Guard().OpenPorts() {
			if len(port.GetAuthorities()) == 0 {
				unverified = append(unverified, port.GetUrl())
			}
		}
		require.Equal(t, c.want, unverified)
	}
}

func TestTrustingTheParentOfAClientCAAdmitsClients(t *testing.T) {
	root := must(certs.NewAuthority(certs.Request{CommonName: "root"}))
	other := must(certs.NewAuthority(certs.Request{CommonName: "root"}))
	client, _ := signedBy(t, root)
	client.TrustedCAFile = client.CertFile // stands for a CA below root
	proxy, announcement := configured(t, config.TLS{Client: client}, ""), &consensusv1.Announcement{}
	proxy.ServesClientsOn(must(proxy.Listen(t.Context(), config.NewURLs(config.Listen, "https://127.0.0.1:0"))))
	proxy.Guard().OwnRestriction().Announce(announcement)
	for ca, exposed := range map[*certs.Authority]bool{root: true, other: false} {
		peer, _ := signedBy(t, ca)
		hub := configured(t, config.TLS{Peer: peer}, "")
		must(hub.ListenPeers(t.Context(), config.NewURLs(config.Listen, "https://127.0.0.1:0")))
		require.NoError(t, hub.Guard().Exposed())
		hub.Guard().SawServices([]*consensusv1.Announcement{announcement})
		require.Equal(t, exposed, hub.Guard().Exposed() != nil)
	}
}

func TestClientCertAuth(t *testing.T) {
	require.False(t, (*Network)(nil).ClientCertAuth())
	require.False(t, configured(t, config.TLS{Client: config.TLSRole{TrustedCAFile: "ca"}}, "").ClientCertAuth())
	require.True(t, configured(t, config.TLS{Client: config.TLSRole{ClientCertAuth: true}}, "").ClientCertAuth())
}

func TestAutoTLS(t *testing.T) {
	auto := config.TLS{Peer: config.TLSRole{AutoTLS: true}, SelfSignedYears: 2}
	start := func(dataDir string) {
		n := configured(t, auto, dataDir)
		require.NoError(t, call(t, n, "https://"+servePeer(t, n, "https://127.0.0.1:0")))
	}
	start("")

	dataDir := t.TempDir()
	dir := filepath.Join(dataDir, "fixtures", "peer")
	certFile, keyFile := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	require.NoError(t, must(certs.SelfSigned(certs.Request{Validity: -time.Hour})).Write(certFile, keyFile))
	require.NoError(t, os.Chmod(dir, 0o777))
	start(dataDir)
	renewed := must(tls.LoadX509KeyPair(certFile, keyFile)).Leaf
	require.WithinDuration(t, time.Now().Add(2*365*24*time.Hour), renewed.NotAfter, time.Hour)
	require.EqualValues(t, 0o700, must(os.Stat(dir)).Mode().Perm(), "CVE-2020-15113")
	start(dataDir)
	require.Equal(t, renewed, must(tls.LoadX509KeyPair(certFile, keyFile)).Leaf)
}

func TestUnixSockets(t *testing.T) {
	t.Chdir(t.TempDir())
	stale := must(net.ListenUnix("unix", &net.UnixAddr{Name: "peer:1"}))
	stale.SetUnlinkOnClose(false)
	require.NoError(t, stale.Close())
	require.NoError(t, os.WriteFile("file", nil, 0o600))

	r, _ := signedBy(t, must(certs.NewAuthority(certs.Request{})), "peer")
	n := configured(t, config.TLS{Peer: r}, "")
	for _, url := range []string{"unixs://peer:1", "unix://plain.sock"} {
		servePeer(t, n, url)
		require.NoError(t, call(t, n, url))
	}
	for _, taken := range []string{"unix://peer:1", "unix://file"} {
		_, err := n.ListenPeers(t.Context(), config.NewURLs(config.Listen, taken))
		require.ErrorContains(t, err, "cannot listen on "+taken+": bind: address already in use")
	}
}

// fakeDNS resolves 10.0.0.1 to pod.ns.example, and service.example to it. Lookups of hang.example
// never return by themselves.
type fakeDNS struct{ host.Resolver }

func (fakeDNS) LookupAddr(_ context.Context, address string) ([]string, error) {
	if address != "10.0.0.1" {
		return nil, errors.New("no such address")
	}
	return []string{"pod.ns.example."}, nil
}

func (fakeDNS) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	switch host {
	case "service.example":
		return []netip.Addr{netip.MustParseAddr("::ffff:10.0.0.1")}, nil
	case "hang.example":
		<-ctx.Done()
	}
	return nil, errors.New("no such host")
}

func TestAddressCheck(t *testing.T) {
	ca := must(certs.NewAuthority(certs.Request{}))
	check := &addressCheck{resolver: fakeDNS{}, skipFlag: "--skip"}
	for _, c := range []struct {
		hosts  []string
		passes bool
	}{
		{nil, true},
		{[]string{"10.0.0.1"}, true},
		{[]string{"10.0.0.2"}, false},
		{[]string{"10.0.0.2", "pod.ns.example"}, true},
		{[]string{"*.example"}, true},
		{[]string{"*.s.example"}, false},
		{[]string{"hang.example", "service.example"}, true},
		{[]string{"other.example"}, false},
	} {
		leaf := must(must(ca.Issue(certs.Request{Hosts: c.hosts})).TLS()).Leaf
		err := check.verify(t.Context(), tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 1})
		if c.passes {
			require.NoError(t, err, c.hosts)
		} else {
			require.ErrorContains(t, err, "the caller's address is 10.0.0.1: add the address to it or set --skip", c.hosts)
		}
	}
}
