package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func generate(t *testing.T, args ...string) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "certs")
	require.NoError(t, run(append(args, "--dir", dir), io.Discard))
	return dir
}

func load(t *testing.T, dir, name string) *x509.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"))
	require.NoError(t, err)
	return pair.Leaf
}

func pool(t *testing.T, dir, name string) *x509.CertPool {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name+".crt"))
	require.NoError(t, err)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(text))
	return roots
}

func TestTrust(t *testing.T) {
	dir := generate(t, "--host", "db.example,192.0.2.1", "--user", "alice")
	for _, c := range []struct {
		certificate, ca string
		host            string // empty if the certificate is presented by a client
		valid           bool
	}{
		{"proxy/server", "root/client-ca", "127.0.0.1", true},
		{"proxy/server", "root/client-ca", "haproxy", true},
		{"proxy/server", "root/client-ca", "holdfast.holdfast.svc", true},
		{"proxy/server", "root/client-ca", "db.example", true},
		{"proxy/server", "root/client-ca", "192.0.2.1", true},
		{"consensus-node/server", "root/client-ca", "consensus-0.consensus", true},
		{"consensus-node/peer", "proxy/peer-ca", "consensus-3", true},
		{"watch-hub/peer", "proxy/peer-ca", peerName, true},
		{"nats/nats", "watch-hub/nats-ca", "nats", true},
		{"nats/nats", "nats/nats-ca", "nats-2.nats-servers", true},
		{"root/client", "proxy/client-ca", "", true},
		{"user-alice/client", "consensus-node/client-ca", "", true},
		{"proxy/peer", "consensus-node/peer-ca", "", true},
		{"lease-events/nats", "nats/nats-ca", "", true},

		{"root/client", "consensus-node/peer-ca", "", false},
		{"root/client", "nats/nats-ca", "", false},
		{"lease-events/nats", "consensus-node/peer-ca", "", false},
		{"watch-hub/peer", "proxy/client-ca", "", false},
		{"proxy/server", "proxy/client-ca", "", false},
		{"watch-hub/nats", "watch-hub/nats-ca", "nats", false},
	} {
		options := x509.VerifyOptions{Roots: pool(t, dir, c.ca), DNSName: c.host}
		if c.host == "" {
			options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		}
		_, err := load(t, dir, c.certificate).Verify(options)
		require.Equal(t, c.valid, err == nil, "%+v: %v", c, err)
	}
	require.Equal(t, "alice", load(t, dir, "user-alice/client").Subject.CommonName)
}

func TestModes(t *testing.T) {
	dir := generate(t)
	for name, want := range map[string]fs.FileMode{
		".": 0o700, "ca": 0o700, "ca/peer-ca.key": 0o600, "proxy": 0o755, "proxy/peer.key": 0o644, "proxy/peer-ca.crt": 0o644,
	} {
		info, err := os.Stat(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), name)
	}
	caKeys, err := filepath.Glob(filepath.Join(dir, "*", "*-ca.key"))
	require.NoError(t, err)
	require.Len(t, caKeys, 3, "only ca/ holds the keys of the CAs")
}

func TestSecondRunKeepsTheCAs(t *testing.T) {
	dir := generate(t)
	before, roots := load(t, dir, "proxy/server"), pool(t, dir, "root/client-ca")
	require.NoError(t, run([]string{"--dir", dir}, io.Discard))
	after := load(t, dir, "proxy/server")
	require.NotEqual(t, before.SerialNumber, after.SerialNumber)
	_, err := after.Verify(x509.VerifyOptions{Roots: roots})
	require.NoError(t, err)
}

func TestBadInput(t *testing.T) {
	dir := generate(t)
	args := []string{"--dir", dir}
	require.ErrorContains(t, run(append(args, "--user", "../x"), io.Discard), `--user "../x"`)

	key := filepath.Join(dir, "ca", "peer-ca.key")
	require.NoError(t, os.WriteFile(key, []byte("damaged"), 0o600))
	require.ErrorContains(t, run(args, io.Discard), key)
	require.NoError(t, os.Remove(key))
	require.ErrorContains(t, run(args, io.Discard), key, "a CA whose key is missing is not replaced")

	require.NoError(t, os.Chmod(dir, 0o755))
	require.ErrorContains(t, run(args, io.Discard), "chmod 700")
}

func TestRootPasswordIsRandomAndKept(t *testing.T) {
	read := func(dir string) string {
		password, err := os.ReadFile(filepath.Join(dir, "consensus-node", "root-password"))
		require.NoError(t, err)
		return string(password)
	}
	dir := generate(t)
	first := read(dir)
	require.NotEqual(t, first, read(generate(t)))
	require.NoError(t, run([]string{"--dir", dir}, io.Discard))
	require.Equal(t, first, read(dir))
}
