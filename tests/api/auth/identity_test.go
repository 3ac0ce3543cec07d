package auth

import (
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

// useRootCertificates returns an Options.Before that makes the clients' CA the only one, and gives every
// process certificates with the common name root. The processes of a cluster share their files.
func useRootCertificates() func(testing.TB, string, []string) {
	var replaced sync.Map
	return func(tb testing.TB, _ string, flags []string) {
		tb.Helper()
		if !slices.Contains(flags, "--trusted-ca-file") { // NATS
			return
		}
		value := func(flag string) string { return flags[slices.Index(flags, flag)+1] }
		caFile := value("--trusted-ca-file")
		if _, done := replaced.LoadOrStore(caFile, true); done {
			return
		}
		cert, err := os.ReadFile(caFile)
		require.NoError(tb, err)
		key, err := os.ReadFile(strings.TrimSuffix(caFile, ".crt") + ".key")
		require.NoError(tb, err)
		ca, err := certs.ParseAuthority(certs.Pair{Cert: cert, Key: key})
		require.NoError(tb, err)
		root, err := ca.Issue(certs.Request{CommonName: "root", Hosts: []string{"localhost", "127.0.0.1"}})
		require.NoError(tb, err)
		require.NoError(tb, root.Write(value("--cert-file"), value("--key-file")))
		require.NoError(tb, root.Write(value("--peer-cert-file"), value("--peer-key-file")))
		require.NoError(tb, os.WriteFile(value("--peer-trusted-ca-file"), cert, 0o600))
	}
}

// claimsToBeRoot returns metadata that gateways and proxies commonly use to pass on an identity.
func claimsToBeRoot() []string {
	pairs := []string{"grpcgateway-accept", "*/*", "internal", "true", "x-forwarded-client-cert", `Subject="CN=root"`}
	for _, key := range []string{"user", "username", "common-name", "common_name", "session", "credentials", "x-remote-user", "x-forwarded-user"} {
		pairs = append(pairs, key, "root")
	}
	return pairs
}

// CVE-2018-16886. The calls that a proxy forwards travel on connections with root's certificate.
func onlyClientCredentialsIdentify(t *testing.T, s *system) {
	for _, url := range s.allURLs() {
		for name, want := range map[string]error{"": rpctypes.ErrGRPCUserEmpty, "nobody": rpctypes.ErrGRPCPermissionDenied} {
			for _, pairs := range [][]string{nil, claimsToBeRoot()} {
				c := newClient(s.ConnAs(t, name, url), pairs...)
				try(c.HashKV(bounded(t), &pb.HashKVRequest{})).fails(t, want)
				c.put(t, "key").fails(t, rpctypes.ErrGRPCPermissionDenied)
				c.get(t, "key").fails(t, rpctypes.ErrGRPCPermissionDenied)
				if slices.Contains(s.Endpoints(), url) {
					openWatchStream(t, c).refused(t, createWatch("key", nil), rpctypes.ErrGRPCPermissionDenied)
				}
			}
		}
	}
}

// CVE-2018-16886, without TLS.
func metadataIsNoIdentity(t *testing.T, s *system) {
	for _, url := range s.allURLs() {
		c := newClient(s.Conn(t, url), claimsToBeRoot()...)
		try(c.Status(bounded(t), &pb.StatusRequest{})).fails(t, rpctypes.ErrGRPCUserEmpty)
		try(c.withToken("root").Status(bounded(t), &pb.StatusRequest{})).fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	}
}
