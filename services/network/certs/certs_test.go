package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

var discard = slog.New(slog.DiscardHandler)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// write writes a file whose last change is long enough ago for a reload.
func write(t *testing.T, path string, data []byte) string {
	t.Helper()
	require.NoError(t, os.WriteFile(path, data, 0o600))
	require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Minute)))
	return path
}

func temp(t *testing.T, name string, data []byte) string {
	t.Helper()
	return write(t, filepath.Join(t.TempDir(), name), data)
}

// next returns the value of w once its check interval has passed.
func next[T any](w *Watched[T]) T {
	w.due.Store(0)
	return w.Get()
}

func TestWatchedKeepsTheLastValidValue(t *testing.T) {
	var log bytes.Buffer
	path := temp(t, "value", []byte("one."))
	w, err := Watch(slog.New(slog.NewTextHandler(&log, nil)), func(contents [][]byte) (string, error) {
		if !bytes.HasSuffix(contents[0], []byte(".")) {
			return "", errors.New("no full stop")
		}
		return string(contents[0]), nil
	}, path)
	require.NoError(t, err)
	require.Equal(t, "one.", next(w))
	require.Empty(t, log.String())

	write(t, path, []byte("tw"))
	require.Equal(t, "one.", next(w))
	require.Equal(t, "one.", next(w))
	require.Equal(t, 1, strings.Count(log.String(), "level=WARN"))
	require.Contains(t, log.String(), path+": no full stop")

	require.NoError(t, os.Remove(path))
	require.Equal(t, "one.", next(w))
	require.Contains(t, log.String(), "no such file")

	write(t, path, []byte("two."))
	require.Equal(t, "two.", next(w))
}

func TestTruncatedBundleIsRejected(t *testing.T) {
	first, second := must(SelfSigned(Request{})).Cert, must(SelfSigned(Request{})).Cert
	whole := slices.Concat([]byte("# comment\n"), first, second)
	boundary := len(whole) - len(second)
	for length := range len(whole) - 1 {
		_, err := parseBundle([][]byte{whole[:length]})
		require.Equal(t, length == boundary || length == boundary-1, err == nil, "length %d: %v", length, err)
	}
	require.Len(t, must(parseBundle([][]byte{whole})).certificates, 2)
}

func TestFilesAsWindowsSavesThem(t *testing.T) {
	saved := func(data []byte) []byte { return []byte("\ufeff" + strings.ReplaceAll(string(data), "\n", " \r\n")) }
	first, second := must(SelfSigned(Request{})), must(SelfSigned(Request{}))
	must(parseKeyPair([][]byte{saved(first.Cert), saved(first.Key)}))
	joined := slices.Concat(saved(first.Cert), saved(second.Cert))
	require.Len(t, must(parseBundle([][]byte{joined})).certificates, 2)
}

func TestLoadNamesTheFileAndCause(t *testing.T) {
	good, other := must(SelfSigned(Request{})), must(SelfSigned(Request{}))
	expired := must(SelfSigned(Request{Validity: -time.Hour}))
	cert, key := temp(t, "good.crt", good.Cert), temp(t, "good.key", good.Key)
	expiredClient := Config{
		ClientCertFile: temp(t, "old.crt", expired.Cert), ClientKeyFile: temp(t, "old.key", expired.Key),
	}
	for want, config := range map[string]Config{
		"none.crt: no such file":                     {CertFile: filepath.Join(t.TempDir(), "none.crt"), KeyFile: key},
		"other.key: tls: private key does not match": {CertFile: cert, KeyFile: temp(t, "other.key", other.Key)},
		"old.key: the certificate expired at":        expiredClient,
		"good.crt is given without its key":          {CertFile: cert},
		"good.key: found no PEM block":               {CAFile: key},
		"bad.crl: not a certificate revocation list": {CRLFile: temp(t, "bad.crl", nil)},
	} {
		_, err := Load(config, discard)
		require.ErrorContains(t, err, want)
		require.True(t, failure.Is(err, failure.Config))
	}
}

// connect runs a handshake and returns the errors of both sides.
func connect(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	l := must(tls.Listen("tcp", "127.0.0.1:0", server))
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		conn := must(l.Accept())
		defer conn.Close()
		served <- conn.(*tls.Conn).Handshake()
	}()
	conn, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		defer conn.Close()
	}
	return errors.Join(err, <-served)
}

func TestStoreFollowsItsFiles(t *testing.T) {
	request := Request{CommonName: "member", Hosts: []string{"127.0.0.1"}}
	oldCA, newCA := must(NewAuthority(Request{CommonName: "old"})), must(NewAuthority(Request{CommonName: "new"}))
	oldPair, newPair := must(oldCA.Issue(request)), must(newCA.Issue(request))
	config := Config{
		CertFile: temp(t, "crt", oldPair.Cert), KeyFile: temp(t, "key", oldPair.Key),
		CAFile:  temp(t, "ca", oldCA.Pair().Cert),
		CRLFile: temp(t, "crl", must(oldCA.CRL())), RequireClientCert: true,
	}
	s := must(Load(config, discard))
	server := s.ServerConfig()
	require.NoError(t, connect(t, server, s.ClientConfig()))

	write(t, config.CertFile, newPair.Cert)
	require.Equal(t, "old", next(s.server.Watched).chain[0].Issuer.CommonName, "the key does not match yet")
	write(t, config.KeyFile, newPair.Key)
	next(s.server.Watched)
	require.ErrorContains(t, connect(t, server, s.ClientConfig()), "unknown authority")

	write(t, config.CAFile, newCA.Pair().Cert)
	next(s.trusted)
	require.NoError(t, connect(t, server, s.ClientConfig()))

	write(t, config.CRLFile, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: must(newCA.CRL(newPair))}))
	next(s.revoked)
	require.ErrorContains(t, connect(t, server, s.ClientConfig()), "is revoked by "+config.CRLFile)
}

func TestUnreadableRevocationListRefusesHandshakes(t *testing.T) {
	ca := must(NewAuthority(Request{CommonName: "ca"}))
	pair, list := must(ca.Issue(Request{CommonName: "member", Hosts: []string{"127.0.0.1"}})), must(ca.CRL())
	config := Config{
		CertFile: temp(t, "crt", pair.Cert), KeyFile: temp(t, "key", pair.Key), CAFile: temp(t, "ca", ca.Pair().Cert),
		CRLFile: temp(t, "crl", list), RequireClientCert: true,
	}
	s := must(Load(config, discard))
	open := tls.ConnectionState{PeerCertificates: s.server.Get().chain}
	for _, spoil := range []func(){
		func() { write(t, config.CRLFile, list[:len(list)/2]) },
		func() { require.NoError(t, os.Remove(config.CRLFile)) },
	} {
		spoil()
		next(s.revoked)
		require.ErrorContains(t, connect(t, s.ServerConfig(), s.ClientConfig()), config.CRLFile)
		require.NoError(t, s.Verify(open), "open connections continue")

		write(t, config.CRLFile, list)
		next(s.revoked)
		require.NoError(t, connect(t, s.ServerConfig(), s.ClientConfig()))
	}
}

// GHSA-5x4g-q5rc-36jp.
func TestNoWeakCipherSuiteByDefault(t *testing.T) {
	certificate := must(must(SelfSigned(Request{})).TLS())
	server := must(Load(Config{Certificate: &certificate}, discard)).ServerConfig()
	client := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}
	require.NoError(t, connect(t, server, client))
	for _, suite := range tls.InsecureCipherSuites() {
		client.CipherSuites = append(client.CipherSuites, suite.ID)
	}
	require.ErrorContains(t, connect(t, server, client), "no cipher suite supported")
	client = &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}
	require.ErrorContains(t, connect(t, server, client), "unsupported versions")
}

// peer is the store of a member whose peers dial it as m1, with its files and its CA.
type peer struct {
	*Store
	t  *testing.T
	ca *Authority
}

func newPeer(t *testing.T, change func(*Config)) peer {
	t.Helper()
	ca := must(NewAuthority(Request{CommonName: "old"}))
	pair := must(ca.Issue(Request{CommonName: "member", Hosts: []string{"m1"}}))
	config := Config{
		CertFile: temp(t, "crt", pair.Cert), KeyFile: temp(t, "key", pair.Key), CAFile: temp(t, "ca", ca.Pair().Cert),
		CRLFile: temp(t, "crl", must(ca.CRL())), AllowedCNs: []string{"member"},
		RequireClientCert: true, Peers: true, ServerNames: []string{"m1"},
	}
	change(&config)
	return peer{must(Load(config, discard)), t, ca}
}

// renew replaces the files of the key pair, and reports whether it is in use then.
func (p peer) renew(pair Pair) bool {
	write(p.t, p.config.CertFile, pair.Cert)
	write(p.t, p.config.KeyFile, pair.Key)
	return next(p.server.Watched).chain[0].Equal(must(pair.TLS()).Leaf)
}

func (p peer) trust(authorities ...*Authority) {
	var bundle []byte
	for _, ca := range authorities {
		bundle = append(bundle, ca.Pair().Cert...)
	}
	write(p.t, p.config.CAFile, bundle)
	next(p.trusted)
}

func TestACertificateThatPeersWouldRefuseIsNotLoaded(t *testing.T) {
	p, m1 := newPeer(t, func(*Config) {}), []string{"m1"}
	valid := Request{CommonName: "member", Hosts: m1}
	only := func(usage x509.ExtKeyUsage) Pair {
		return must(p.ca.Issue(Request{CommonName: "member", Hosts: m1, Usages: []x509.ExtKeyUsage{usage}}))
	}
	revoked := must(p.ca.Issue(valid))
	write(t, p.config.CRLFile, must(p.ca.CRL(revoked)))
	next(p.revoked)
	for _, c := range []struct {
		pair Pair
		want string
	}{
		{must(must(NewAuthority(Request{CommonName: "wrong"})).Issue(valid)), "unknown authority"},
		{must(p.ca.Issue(Request{CommonName: "member", Hosts: []string{"m2"}})), "valid for m2, not m1"},
		{must(p.ca.Issue(Request{CommonName: "other", Hosts: m1})), "not one of the allowed names"},
		{only(x509.ExtKeyUsageServerAuth), "incompatible key usage"},
		{only(x509.ExtKeyUsageClientAuth), "incompatible key usage"},
		{revoked, "is revoked"},
	} {
		require.False(t, p.renew(c.pair), c.want)
		require.ErrorContains(t, errors.Join(p.Problems()...), c.want)
	}
	require.True(t, p.renew(must(p.ca.Issue(valid))))
	require.Empty(t, p.Problems())
}

func TestACAIsReplacedInAnyOrder(t *testing.T) {
	newCA := must(NewAuthority(Request{CommonName: "new"}))
	pair := must(newCA.Issue(Request{CommonName: "member", Hosts: []string{"m1"}}))
	t.Run("as documented", func(t *testing.T) {
		p := newPeer(t, func(*Config) {})
		p.trust(p.ca, newCA)
		require.Empty(t, p.Problems())
		require.True(t, p.renew(pair))
		p.trust(newCA)
		require.Empty(t, p.Problems())
	})
	t.Run("the certificate first", func(t *testing.T) {
		p := newPeer(t, func(*Config) {})
		require.False(t, p.renew(pair))
		p.trust(p.ca, newCA)
		require.Equal(t, "new", next(p.server.Watched).chain[0].Issuer.CommonName)
		require.Empty(t, p.Problems())
	})
	t.Run("the old CA is removed first", func(t *testing.T) {
		p := newPeer(t, func(*Config) {})
		p.trust(newCA)
		require.ErrorContains(t, errors.Join(p.Problems()...), "refuse "+p.config.CertFile)
		require.True(t, p.renew(pair))
		require.Empty(t, p.Problems())
	})
}

func TestRenewalWherePeersHaveOtherSettings(t *testing.T) {
	other := must(NewAuthority(Request{CommonName: "other"}))
	member := Request{CommonName: "member", Hosts: []string{"m1"}}
	for name, c := range map[string]struct {
		change  func(*Config)
		request Request
	}{
		"it trusts only their CA":    {func(c *Config) { write(t, c.CAFile, other.Pair().Cert) }, member},
		"it allows only their names": {func(c *Config) { c.AllowedCNs = []string{"node"} }, member},
		"nothing dials a proxy": {
			func(c *Config) { c.ServerNames = nil },
			Request{CommonName: "member", Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}},
		},
		"the other side is a client": {func(c *Config) { c.Peers = false }, Request{CommonName: "public"}},
	} {
		p := newPeer(t, c.change)
		require.True(t, p.renew(must(p.ca.Issue(c.request))), name)
		require.Empty(t, p.Problems(), name)
	}
}
