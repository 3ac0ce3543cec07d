package tls

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestBadFilesPreventTheStart(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	data, missing := filepath.Join(m.dir, "data"), filepath.Join(m.dir, "missing")
	expired := must(m.ClientCA.Issue(certs.Request{Validity: -time.Hour}))
	expiredCert, expiredKey := m.write(t, "expired.crt", expired.Cert), m.write(t, "expired.key", expired.Key)
	for want, flags := range map[string][]string{
		"client TLS: cannot read " + missing + ": no such file":   {"--cert-file", missing},
		"peer TLS: cannot read " + missing + ": no such file":     {"--peer-trusted-ca-file", missing},
		m.ServerKeyFile + ": tls: private key does not match":     {"--peer-key-file", m.ServerKeyFile},
		expiredKey + ": the certificate expired at":               {"--cert-file", expiredCert, "--key-file", expiredKey},
		expiredKey + ": found no PEM block of type CERTIFICATE":   {"--trusted-ca-file", expiredKey},
		expiredCert + ": found no PEM block of type X509 CRL":     {"--client-crl-file", expiredCert},
		"https://" + m.metrics + " without a certificate: set --": {"--cert-file=", "--key-file="},
	} {
		output, err := run(t, "holdfast", m.flags(append(flags, "--data-dir", data)...)...)
		require.EqualError(t, err, "exit status 1")
		require.Contains(t, output, want)
		require.Equal(t, 1, strings.Count(output, "\n"), output)
		require.NoDirExists(t, data)
	}
}

func TestRestrictionThatCannotTakeEffectPreventsTheStart(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	data := filepath.Join(m.dir, "data")
	flags := m.urlFlags("--data-dir", data, "--auto-tls", "--peer-auto-tls", "--client-cert-auth")
	output, err := run(t, "holdfast", flags...)
	require.EqualError(t, err, "exit status 1")
	require.Contains(t, output, "--client-cert-auth cannot take effect with --auto-tls")
	require.NoDirExists(t, data)
}

// CVE-2020-15114.
func TestProxyRefusesItsOwnAddress(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	url := "http://" + freeAddresses(t)[0]
	output, err := run(t, "proxy", "--listen-client-urls", url, "--consensus-endpoints", url)
	require.EqualError(t, err, "exit status 1")
	require.Contains(t, output, "one of this proxy's own --listen-client-urls")
}

// CVE-2020-15113.
func TestSharedDataDirectoryIsReported(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	require.NoError(t, os.Mkdir(filepath.Join(m.dir, "data"), 0o700))
	require.NoError(t, os.Chmod(filepath.Join(m.dir, "data"), 0o755))
	m.start(t, "holdfast", m.flags())
	m.awaitLog(t, "other users can access the data directory", "rwxr-xr-x")
}

func TestWrongCANamesThePeer(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{TLS: true})
		stop(t, c, "s3")
		foreign := framework.NewCredentials(t)
		c.Redefine("s3", withFlags("--peer-trusted-ca-file="+foreign.PeerCAFile))
		c.Launch(t, "s3")
		awaitOutput(t, c, "s3 |", "member unreachable", "TLS with "+framework.HostPort(t, c.PeerURL("s1")),
			"certificate signed by unknown authority")
		awaitOutput(t, c, "s3 |", "TLS handshake failed", "certificate signed by unknown authority")
		exercise(t, c.ClientAt(t, c.ClientURL("s1")))

		output, err := run(t, "holdfast", "status", "--endpoints", c.ClientURL("s1"), "--cacert", foreign.ClientCAFile)
		require.Error(t, err)
		require.Contains(t, output, c.ClientURL("s1"))
		require.Contains(t, output, "certificate signed by unknown authority")
	})
}

// The health command of a service calls an https metrics port, whose certificate names no local address.
func TestHealthCommandOnMetricsPort(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	require.NoError(t, m.caller("server", "192.0.2.1").Write(m.ServerCertFile, m.ServerKeyFile))
	m.start(t, "holdfast", m.flags())
	args := []string{"health", "--listen-metrics-urls", "https://" + m.metrics}
	output, err := run(t, "proxy", append(args, m.Flags()...)...)
	require.NoError(t, err, output)
	output, err = run(t, "proxy", args...)
	require.Error(t, err)
	require.Contains(t, output, "not healthy")
}
