package config_test

import (
	"crypto/tls"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

func parseTLS(src config.Source) (config.TLS, error) {
	var settings config.TLS
	set := config.NewSet("test")
	settings.Declare(set)
	if _, err := set.Parse(src); err != nil {
		return settings, err
	}
	return settings, settings.Check()
}

func fileSource(text string) config.Source {
	return config.Source{Args: []string{"--config-file=c.yml"}, ReadFile: func(string) ([]byte, error) { return []byte(text), nil }}
}

func TestTLSFromFlagsAndFile(t *testing.T) {
	want := config.TLS{
		Client: config.TLSRole{
			CertFile: "a", KeyFile: "b", ClientCertFile: "c", ClientKeyFile: "d", TrustedCAFile: "e", CRLFile: "f",
			ClientCertAuth: true, AllowedHostnames: []string{"x", "y"},
		},
		Peer: config.TLSRole{
			CertFile: "g", KeyFile: "h", ClientCertFile: "i", ClientKeyFile: "j", TrustedCAFile: "k", CRLFile: "l",
			AutoTLS: true, AllowedCNs: []string{"z"}, SkipSANVerification: true,
		},
		CipherSuites: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256},
		MinVersion:   tls.VersionTLS12, MaxVersion: tls.VersionTLS13, SelfSignedYears: 3,
	}
	for _, src := range []config.Source{
		{Args: []string{
			"--cert-file=a", "--key-file=b", "--client-cert-file=c", "--client-key-file=d", "--trusted-ca-file=e", "--client-crl-file=f",
			"--client-cert-auth", "--client-cert-allowed-hostname=x,y", "--peer-cert-file=g", "--peer-key-file=h", "--peer-client-cert-file=i",
			"--peer-client-key-file=j", "--peer-crl-file=l", "--peer-auto-tls", "--peer-skip-client-san-verification", "--tls-max-version=TLS1.3",
			"--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
		}, Env: []string{"ETCD_PEER_TRUSTED_CA_FILE=k", "ETCD_PEER_CERT_ALLOWED_CN=z", "ETCD_SELF_SIGNED_CERT_VALIDITY=3"}},
		fileSource(`
client-transport-security:
  {cert-file: a, key-file: b, client-cert-file: c, client-key-file: d, trusted-ca-file: e, client-cert-auth: true, allowed-cn: , allowed-hostname: [x, "y"]}
peer-transport-security:
  {cert-file: g, key-file: h, client-cert-file: i, client-key-file: j, trusted-ca-file: k, auto-tls: true, allowed-cn: [z], allowed-hostname: [],
   skip-client-san-verification: true}
client-crl-file: f
peer-crl-file: l
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305]
tls-min-version: TLS1.2
tls-max-version: TLS1.3
self-signed-cert-validity: 3`),
	} {
		got, err := parseTLS(src)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestInvalidTLSSettings(t *testing.T) {
	args := func(args ...string) config.Source { return config.Source{Args: args} }
	for want, src := range map[string]config.Source{
		"--cert-file and --key-file must be set together": args("--key-file=a"),
		"--peer-client-cert-file and --peer-client-key":   args("--peer-client-cert-file=a"),
		"--peer-cert-allowed-cn and":                      args("--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"),
		"only empty entries":                              args("--peer-cert-allowed-cn=,"),
		"unknown cipher suite ROT13":                      args("--cipher-suites=ROT13"),
		"must be TLS1.2 or TLS1.3":                        args("--tls-min-version=TLS1.1"),
		"--tls-min-version=TLS1.3 is above":               args("--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"),
		"--cipher-suites cannot be set":                   args("--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"),
		"unknown key peer-transport-security.ca-file":     fileSource("peer-transport-security: {ca-file: a}"),
		"peer-transport-security in c.yml must be a map":  fileSource("peer-transport-security: on"),
		"security.cert-file in c.yml must be one value":   fileSource("client-transport-security: {cert-file: [a]}"),
	} {
		_, err := parseTLS(src)
		require.ErrorContains(t, err, want)
	}
}

func TestEndpoints(t *testing.T) {
	for _, c := range []struct {
		endpoint, dialAddress, serverName string
		socket                            config.Socket
	}{
		{"a:1", "a:1", "a", config.Socket{Network: "tcp", Address: "a:1"}},
		{"http://a:1", "a:1", "a", config.Socket{Network: "tcp", Address: "a:1"}},
		{"https://[fe80::1%25eth0]:1", "https://[fe80::1%25eth0]:1", "fe80::1", config.Socket{Network: "tcp", Address: "[fe80::1%eth0]:1", TLS: true}},
		{"unix://localhost:1", "unix://localhost:1", "localhost", config.Socket{Network: "unix", Address: "localhost:1"}},
		{"unixs:///run/a.sock", "unixs:///run/a.sock", "a.sock", config.Socket{Network: "unix", Address: "/run/a.sock", TLS: true}},
	} {
		socket, err := config.ParseSocket(c.endpoint)
		require.NoError(t, err)
		require.Equal(t, c.socket, socket)
		require.Equal(t, c.serverName, socket.ServerName())
		require.Equal(t, c.dialAddress, config.DialAddress(c.endpoint))
	}
	for _, invalid := range []string{"", "a", "ftp://a:1", "https://a", "unix://"} {
		_, err := config.ParseSocket(invalid)
		require.Error(t, err, invalid)
	}
	require.False(t, config.SameURLs(t.Context(), []string{"unix:///a"}, []string{"unix:///b"}))
	require.False(t, config.SameURLs(t.Context(), []string{"http://a:1"}, []string{"https://a:1"}))
	address, err := config.DefaultPeerAddress(config.NewURLs(config.Listen, "https://127.0.0.1:1"))
	require.NoError(t, err)
	require.Equal(t, "https://127.0.0.1:1", address)
}
