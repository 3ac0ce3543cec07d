package tls

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A watch-hub whose certificate lacks its address is reached by a proxy with --peer-server-name, and
// not by one without it.
func TestPeerServerName(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{
			TLS: true, Without: []string{"hub2"}, Extra: map[string][]string{"proxy1": {"--peer-server-name", "localhost"}},
		})
		pair, err := c.Credentials.PeerCA.Issue(certs.Request{CommonName: "hub", Hosts: []string{"localhost"}})
		require.NoError(t, err)
		certFile, keyFile := t.TempDir()+"/hub.crt", t.TempDir()+"/hub.key"
		require.NoError(t, pair.Write(certFile, keyFile))
		stop(t, c, "hub1")
		c.Redefine("hub1", func(p *runner.Process) {
			p.Args = append(p.Args, "--peer-cert-file", certFile, "--peer-key-file", keyFile)
		})
		c.Start(t, "hub1")

		exercise(t, c.ClientAt(t, c.ClientURL("proxy1")))
		c.ClientAt(t, c.ClientURL("proxy2")).Watch(bounded(t), "k")
		awaitOutput(t, c, "proxy2", "cannot validate certificate for 127.0.0.1")
	})
}
