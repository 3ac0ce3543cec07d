package tls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// reloadTimeout is the documented time until a changed file is in effect.
const reloadTimeout = 5 * time.Second

func TestReplacingThePeerCA(t *testing.T) {
	need.FullRun(t)
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{TLS: true})
		files, client := c.Credentials, c.Client(t)
		oldCA, newCA := files.PeerCA, must(certs.NewAuthority(certs.Request{CommonName: "new"}))
		oldPeer, newPeer := presenting(must(oldCA.Issue(certs.Request{}))), presenting(must(newCA.Issue(certs.Request{})))
		everywhere := func(holds func(url string) bool) {
			t.Helper()
			require.Eventually(t, func() bool {
				return !slices.ContainsFunc([]string{"n1", "n2", "n3", "hub1", "hub2", "lease1", "lease2"},
					func(name string) bool { return !holds(c.PeerURL(name)) })
			}, reloadTimeout, tick)
		}

		require.NoError(t, os.WriteFile(files.PeerCAFile, slices.Concat(oldCA.Pair().Cert, newCA.Pair().Cert), 0o600))
		everywhere(func(url string) bool { return probe(t, url, newPeer) == nil })

		require.NoError(
			t, must(newCA.Issue(certs.Request{Hosts: []string{"127.0.0.1"}})).Write(files.PeerCertFile, files.PeerKeyFile),
		)
		verifying := newPeer.Clone()
		verifying.InsecureSkipVerify, verifying.RootCAs = false, x509.NewCertPool()
		verifying.RootCAs.AppendCertsFromPEM(newCA.Pair().Cert)
		everywhere(func(url string) bool { return probe(t, url, verifying) == nil })

		require.NoError(t, os.WriteFile(files.PeerCAFile, newCA.Pair().Cert, 0o600))
		everywhere(func(url string) bool { return probe(t, url, oldPeer) != nil })

		// The processes that keep running must dial these with the new CA and certificate.
		for _, name := range []string{"n1", "hub1", "lease1"} {
			stop(t, c, name)
			c.Start(t, name)
		}
		awaitHealthy(t, c.Endpoints()[0], c.TLSFlags(t, "")...)
		exercise(t, client)
	})
}

func TestHalfWrittenFilesLeaveTheOldOnesInForce(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	m := newMember(t)
	revoked := m.caller("revoked")
	list := must(m.ClientCA.CRL(revoked))
	crl := m.write(t, "crl", list)
	m.start(t, "holdfast", m.flags("--client-crl-file", crl))
	renewed := must(m.ClientCA.Issue(certs.Request{CommonName: "renewed", Validity: 24 * time.Hour}))
	bundle := slices.Concat(m.PeerCA.Pair().Cert, m.ClientCA.Pair().Cert)

	for path, data := range map[string][]byte{m.ServerCertFile: renewed.Cert, m.ClientCAFile: bundle} {
		require.NoError(t, os.WriteFile(path, data[:len(data)*3/4], 0o600))
	}
	for _, path := range []string{m.ServerCertFile, m.ClientCAFile} {
		m.awaitLog(t, `"level":"warn"`, "cannot reload credentials", path)
	}
	require.Equal(t, "cgm", m.accepted(t, must(m.ClientConfig("app"))))
	require.Empty(t, m.accepted(t, presenting(revoked)))

	// The revocation list is the exception, because the new one may revoke any certificate.
	m.write(t, "crl", list[:len(list)*3/4])
	m.awaitLog(t, `"level":"warn"`, "cannot reload credentials", crl)
	require.Empty(t, m.accepted(t, must(m.ClientConfig("app"))))

	require.NoError(t, renewed.Write(m.ServerCertFile, m.ServerKeyFile))
	m.write(t, "crl", must(m.ClientCA.CRL()))
	caller := presenting(revoked)
	caller.VerifyConnection = func(state tls.ConnectionState) error {
		if name := state.PeerCertificates[0].Subject.CommonName; name != "renewed" {
			return fmt.Errorf("the server presents %s", name)
		}
		return nil
	}
	require.Eventually(t, func() bool { return probe(t, "https://"+m.client, caller) == nil }, reloadTimeout, tick)

	_, metrics := framework.Get(t, "http://"+m.plain+"/metrics")
	for _, c := range []struct {
		role, file string
		pair       certs.Pair
	}{{"client", m.ServerCertFile, renewed}, {"peer", m.PeerCAFile, m.PeerCA.Pair()}} {
		expiry := strconv.FormatFloat(float64(must(c.pair.TLS()).Leaf.NotAfter.Unix()), 'g', -1, 64)
		require.Contains(t, metrics, fmt.Sprintf("holdfast_tls_certificate_expiry_timestamp_seconds{file=%q,role=%q} %s\n", c.file, c.role, expiry))
	}
}
