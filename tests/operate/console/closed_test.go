package console_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// requireNoKeys checks that a console shows the cluster's state, and neither shows nor changes keys.
func requireNoKeys(t *testing.T, url, cause string) {
	t.Helper()
	v := visitor{url: url, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	v = v.with("Content-Type", "application/json")
	require.Contains(t, v.get(t, http.StatusOK, "/api/session"), `"writes":false`)
	v.get(t, http.StatusOK, "/api/overview")
	for page := range strings.FieldsSeq("keys tree value history tail draft timeline revision leases load storage undo") {
		require.Contains(t, v.get(t, http.StatusForbidden, "/api/"+page+"?key="+id("k")), cause)
	}
	for _, page := range []string{"edit", "undo?revision=2"} {
		require.Contains(t, v.do(t, http.StatusForbidden, http.MethodPost, "/api/"+page, "{}"), cause)
	}
}

func TestPlainConsoleBesideClientCertificatesShowsNoKeys(t *testing.T) {
	t.Parallel()
	plain, secure := consoleURL(t, "http"), consoleURL(t, "https")
	c := framework.Standalone(t, framework.Options{
		TLS: true, Args: []string{"--listen-console-urls", plain + "," + secure, "--console-writes"},
	})
	put(t, c.Client(t), "k", "secret")
	requireNoKeys(t, plain, "requires a certificate")

	transport := &http.Transport{TLSClientConfig: c.TLSConfig(t, "me"), DisableKeepAlives: true}
	require.Contains(t, visitor{url: secure, client: &http.Client{Transport: transport}}.get(
		t, http.StatusOK, "/api/history?key="+id("k")), "secret")
}

func TestConsoleBesideAUnixSocketShowsNoKeys(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "console")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	url := consoleURL(t, "http")
	c := framework.Standalone(t, framework.Options{Args: []string{"--listen-console-urls", url, "--console-writes"}})
	put(t, c.Client(t), "k", "secret")
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Redefine("s1", func(p *runner.Process) {
		p.Args, p.Ready = append(p.Args, "--listen-client-urls=unix://"+filepath.Join(dir, "clients")), url
	})
	c.Launch(t, "s1")
	c.AwaitReady(t, "s1")
	requireNoKeys(t, url, "only on a Unix socket")
}
