package peerauth

import (
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

func address(text string) net.Addr {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		return &net.UnixAddr{Name: text}
	}
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 1))
}

func TestWhoIsShutOut(t *testing.T) {
	open := func(text string) ClientPort { return ClientPort{Address: address(text)} }
	verified := func(text string) ClientPort { return ClientPort{Address: address(text), Verified: true} }
	for name, c := range map[string]struct {
		clients []ClientPort
		at      string
		want    bool
	}{
		"a node has no clients":       {nil, "10.0.0.1", false},
		"the same address":            {[]ClientPort{open("10.0.0.1")}, "10.0.0.1", false},
		"clients on all addresses":    {[]ClientPort{open("::")}, "10.0.0.1", false},
		"a caller on this machine":    {[]ClientPort{open("10.0.0.1")}, "127.0.0.1", false},
		"clients on another network":  {[]ClientPort{open("10.0.0.1")}, "192.168.0.1", true},
		"clients on this machine":     {[]ClientPort{open("127.0.0.1")}, "0.0.0.0", true},
		"clients on a socket":         {[]ClientPort{open("/run/socket")}, "127.0.0.1", true},
		"certificates":                {[]ClientPort{verified("10.0.0.1")}, "10.0.0.1", true},
		"a move to TLS":               {[]ClientPort{verified("10.0.0.1"), open("10.0.0.1")}, "10.0.0.1", false},
		"plaintext only for loopback": {[]ClientPort{verified("10.0.0.1"), open("127.0.0.1")}, "10.0.0.1", true},
	} {
		g := New()
		g.SetPorts(Ports{Clients: c.clients})
		require.Equal(t, c.want, g.ShutsOut(address(c.at)), name)
	}
}

func TestUnusableSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	require.ErrorContains(t, New().LoadSecret(path, false, slog.Default()), "--cluster-secret-file")
	for text, want := range map[string]string{
		"": "empty", "\r\n": "empty", "a secret that is long\nhunter2": "fewer than 16",
		"# Ansible managed: do not edit\n": "empty", "hunter2 # a comment that is long": "fewer than 16",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		err := New().LoadSecret(path, true, slog.Default())
		require.ErrorContains(t, err, want)
		require.True(t, failure.Is(err, failure.Config))
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestSecretFileAsPeopleSaveIt(t *testing.T) {
	const secret = "a secret with a#sign"
	want, err := parseSecrets([][]byte{[]byte(secret)})
	require.NoError(t, err)
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(secret + "\r\n")
	require.NoError(t, err)
	for _, text := range []string{
		"# Ansible managed\n" + secret + "\n", "\ufeff# short\r\n\r\n  " + secret + "\t# the new one\r\n", utf16,
	} {
		got, err := parseSecrets([][]byte{[]byte(text)})
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
}

func TestProcessesThatStartTogetherCreateOneSecret(t *testing.T) {
	dir := t.TempDir()
	guards := []*Guard{New(), New(), New(), New()}
	var starts sync.WaitGroup
	for _, g := range guards {
		starts.Go(func() { assert.NoError(t, g.LoadSecret(filepath.Join(dir, "secret"), true, slog.Default())) })
	}
	starts.Wait()
	sent, err := (&prover{guard: guards[0]}).GetRequestMetadata(t.Context())
	require.NoError(t, err)
	for _, g := range guards {
		require.True(t, g.accepts(g.state(), sent[header]))
		require.False(t, g.accepts(g.state(), ",none"))
	}
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 1)
}
