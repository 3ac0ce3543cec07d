package certs_test

import (
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

func TestIssueAndWrite(t *testing.T) {
	created, err := certs.NewAuthority(certs.Request{CommonName: "ca"})
	require.NoError(t, err)
	ca, err := certs.ParseAuthority(created.Pair())
	require.NoError(t, err)
	pair, err := ca.Issue(certs.Request{
		Hosts: []string{"a.example", "10.0.0.1"}, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	require.NoError(t, err)
	_, err = certs.ParseAuthority(pair)
	require.ErrorContains(t, err, "not that of a CA")

	dir := filepath.Join(t.TempDir(), "new")
	certFile, keyFile := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	require.NoError(t, pair.Write(certFile, keyFile))
	for path, mode := range map[string]fs.FileMode{dir: 0o700, keyFile: 0o600, certFile: 0o644} {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm(), path)
	}

	loaded, err := tls.LoadX509KeyPair(certFile, keyFile)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(created.Pair().Cert)
	for host, valid := range map[string]bool{"a.example": true, "10.0.0.1": true, "b.example": false} {
		_, err := loaded.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
		require.Equal(t, valid, err == nil, host)
	}
	_, err = loaded.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	require.ErrorContains(t, err, "incompatible key usage")
}
