package sidedoors

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// restriction is one way to close a store.
type restriction struct {
	auth, certificates, socket bool
	// peers is "" for plaintext, "auto" for --peer-auto-tls, and "shared" for the clients' CA.
	peers string
}

var restrictions = map[string]restriction{
	"auth":                      {auth: true},
	"certificates":              {certificates: true},
	"certificates and auto-TLS": {certificates: true, peers: "auto"},
	"one CA and auth":           {auth: true, certificates: true, peers: "shared"},
}

// setUp is a restriction with its certificates.
type setUp struct {
	restriction
	*runner.Credentials
}

func scheme(secure bool) string {
	if secure {
		return "https://"
	}
	return "http://"
}

func (s setUp) clientFlags() []string {
	if !s.certificates {
		return nil
	}
	return []string{
		"--cert-file", s.ServerCertFile, "--key-file", s.ServerKeyFile,
		"--trusted-ca-file", s.ClientCAFile, "--client-cert-auth",
	}
}

func (s setUp) peerFlags() []string {
	switch s.peers {
	case "auto":
		return []string{"--peer-auto-tls"}
	case "shared":
		return []string{
			"--peer-cert-file", s.ServerCertFile, "--peer-key-file", s.ServerKeyFile,
			"--peer-trusted-ca-file", s.ClientCAFile, "--peer-client-cert-auth",
		}
	}
	return nil
}

// setSchemes changes the URLs among the flags to https where the restriction needs that.
func (s setUp) setSchemes(_ testing.TB, _ string, flags []string) {
	for i, flag := range flags {
		switch flag {
		case "--listen-client-urls", "--advertise-client-urls", "--listen-admin-urls":
			flags[i+1] = strings.ReplaceAll(flags[i+1], "http://", scheme(s.certificates))
		case "--listen-peer-urls", "--initial-advertise-peer-urls", "--advertise-peer-urls", "--initial-cluster",
			"--consensus-endpoints":
			flags[i+1] = strings.ReplaceAll(flags[i+1], "http://", scheme(s.peers != ""))
		}
	}
}

var consoleFlags = []string{"--listen-console-urls", "http://127.0.0.1:0", "--console-writes"}

// standalone starts one member with everything turned on that listens.
func (s setUp) standalone(t *testing.T) (_ *framework.Cluster, endpoint string) {
	t.Helper()
	ports, dir := must(runner.FreePorts(t.Context(), "127.0.0.1"))["n1"], must(os.MkdirTemp("", ""))
	t.Cleanup(func() { os.RemoveAll(dir) })
	url := func(port int) string { return fmt.Sprintf("http://127.0.0.1:%d", port) }
	endpoint = strings.Replace(url(ports.Admin), "http://", scheme(s.certificates), 1)
	if s.socket {
		endpoint = "unix://" + filepath.Join(dir, "clients")
	}
	flags := slices.Concat([]string{
		"--name", "s1", "--data-dir", filepath.Join(dir, "data"), "--auto-membership", "--initial-cluster-token", token,
		"--listen-client-urls", endpoint, "--advertise-client-urls", endpoint, "--initial-cluster", "s1=" + url(ports.Peer),
		"--listen-peer-urls", url(ports.Peer), "--initial-advertise-peer-urls", url(ports.Peer),
		"--listen-metrics-urls", url(ports.Metrics), "--bus-listen", "127.0.0.1:0",
	}, consoleFlags, s.clientFlags(), s.peerFlags())
	s.setSchemes(t, "s1", flags)
	return framework.StartProcess(t, runner.Process{
		Name: "s1", Path: framework.Program(t, "holdfast"), Args: flags, Ready: url(ports.Metrics) + "/health",
	}), endpoint
}

func (s setUp) splitOptions() framework.Options {
	options := framework.Options{
		Before: s.setSchemes, Args: slices.Concat(consoleFlags, s.clientFlags(), s.peerFlags()),
		Extra:   map[string][]string{"hub1": s.peerFlags(), "lease1": s.peerFlags()},
		Without: []string{"hub2", "lease2", "proxy2"},
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		options.Extra[node] = slices.Concat(s.clientFlags(), s.peerFlags(), []string{"--auto-membership"})
	}
	return options
}

func (s setUp) split(t *testing.T) (_ *framework.Cluster, endpoint string) {
	t.Helper()
	c := framework.Split(t, s.splitOptions())
	return c, strings.Replace(c.ClientURL("proxy1"), "http://", scheme(s.certificates), 1)
}

// restrict enables auth if the restriction has it. It returns a client with all permissions, and the certificates
// of users who have none.
func (s setUp) restrict(t *testing.T, endpoint string) (owner *clientv3.Client, strangers []tls.Certificate) {
	t.Helper()
	c := &framework.Cluster{}
	if s.certificates {
		c.Credentials = s.Credentials
	}
	owner = c.ClientAs(t, "root", endpoint)
	if !s.auth {
		return owner, nil
	}
	harness.EnableAuth(t, owner, "password")
	if !s.certificates {
		return harness.Login(t, "root", "password", endpoint), nil
	}
	return owner, []tls.Certificate{must(must(s.ClientCA.Issue(certs.Request{CommonName: "eve"})).TLS())}
}

func TestAStrangerGetsInNowhere(t *testing.T) {
	t.Parallel()
	run := func(name string, r restriction, start func(setUp, *testing.T) (*framework.Cluster, string)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := setUp{r, framework.NewCredentials(t)}
			c, endpoint := start(s, t)
			owner, strangers := s.restrict(t, endpoint)
			require.Empty(t, intrude(t, c, owner, strangers...))
		})
	}
	for name, r := range restrictions {
		run("standalone/"+name, r, setUp.standalone)
		run("split/"+name, r, setUp.split)
	}
	run("standalone/Unix socket", restriction{socket: true}, setUp.standalone)
}

// This is the control: the same attempts find every door of a system that is open.
func TestAStrangerGetsIntoAnOpenSystem(t *testing.T) {
	t.Parallel()
	options := setUp{}.splitOptions()
	options.WithoutSecret = true
	for _, node := range []string{"n1", "n2", "n3"} { // the stranger's resize must not end the test
		options.Extra[node] = nil
	}
	c := framework.Split(t, options)
	found := strings.Join(intrude(t, c, c.ClientAt(t, c.ClientURL("proxy1"))), "\n")
	for _, way := range []string{
		"Consensus.Single", "Consensus.History", "KV.Range", "Watch.Watch", "/v3/kv/range", "/api/keys", "NATS",
	} {
		require.Contains(t, found, way+" reveals")
	}
	require.Contains(t, found, "Hub.Watch answers")
	require.Contains(t, found, "Keeper.Remaining answers")
	require.Contains(t, found, "the keys have changed")
}
