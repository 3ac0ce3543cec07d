package tls

import (
	"crypto/tls"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// accepted returns the initials of the ports that accept a caller: c for HTTP and g for gRPC on the
// client port, m for the metrics port and p for the peer port.
func (m *member) accepted(t *testing.T, config *tls.Config) (ports string) {
	t.Helper()
	conn := must(grpc.NewClient(m.client, grpc.WithTransportCredentials(credentials.NewTLS(config))))
	defer conn.Close()
	_, grpcErr := pb.NewKVClient(conn).Range(bounded(t), &pb.RangeRequest{Key: []byte("key")})
	for i, err := range []error{probe(t, "https://"+m.client, config), grpcErr, probe(t, "https://"+m.metrics, config), probe(t, "https://"+m.peer, config)} {
		if err == nil {
			ports += string("cgmp"[i])
		}
	}
	return ports
}

func (m *member) caller(commonName string, hosts ...string) certs.Pair {
	return must(m.ClientCA.Issue(certs.Request{CommonName: commonName, Hosts: hosts}))
}

// trustClientsAsPeers makes the peer port accept the client CA too, so that one certificate can be
// tried on all ports.
func (m *member) trustClientsAsPeers(t *testing.T) {
	t.Helper()
	require.NoError(t, os.WriteFile(m.PeerCAFile, slices.Concat(m.PeerCA.Pair().Cert, m.ClientCA.Pair().Cert), 0o600))
}

func TestWhichCallersAreAccepted(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		m.trustClientsAsPeers(t)
		revoked := m.caller("revoked")
		crl := m.write(t, "crl", must(m.ClientCA.CRL(revoked)))
		// A CA bundle alone requires certificates.
		m.start(t, program, m.flags("--client-cert-auth=false", "--peer-client-cert-auth=false", "--client-crl-file", crl, "--peer-crl-file", crl))

		require.Equal(t, "cgmp", m.accepted(t, presenting(m.caller("no-names"))))
		require.Equal(t, "cgmp", m.accepted(t, presenting(m.caller("own-address", "127.0.0.1"))))
		require.Equal(t, "cgmp", m.accepted(t, presenting(m.caller("own-name", "localhost"))))
		require.Equal(t, "cg", m.accepted(t, presenting(m.caller("other-address", "192.0.2.1"))))
		require.Equal(t, "p", m.accepted(t, presenting(must(m.PeerCA.Issue(certs.Request{})))))
		require.Empty(t, m.accepted(t, &tls.Config{InsecureSkipVerify: true}))
		require.Empty(t, m.accepted(t, presenting(must(certs.SelfSigned(certs.Request{})))))
		require.Empty(t, m.accepted(t, presenting(must(m.ClientCA.Issue(certs.Request{Validity: -time.Hour})))))
		require.Empty(t, m.accepted(t, presenting(revoked)), "GHSA-3wh4-j44w-pg92")
		if program == "holdfast" {
			for _, cause := range []string{"didn't provide a certificate", "unknown authority", "has expired", "is revoked by " + crl, "caller's address is"} {
				m.awaitLog(t, "TLS handshake failed", `"remote":"127.0.0.1:`, cause)
			}
		}
	})
}

func TestAllowedNames(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		m.trustClientsAsPeers(t)
		m.start(t, program, m.flags("--peer-cert-allowed-cn=holdfast-peer,member", "--peer-skip-client-san-verification",
			"--client-cert-allowed-hostname=app.example,localhost"))
		require.Equal(t, "cgmp", m.accepted(t, presenting(m.caller("member", "localhost"))))
		require.Equal(t, "cgm", m.accepted(t, presenting(m.caller("other", "localhost"))))
		require.Equal(t, "p", m.accepted(t, presenting(m.caller("member", "192.0.2.1"))))
		require.Empty(t, m.accepted(t, presenting(m.caller("localhost"))))
	})
}

func TestVersionsAndCipherSuites(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		only12, only13 := newMember(t), newMember(t)
		only12.trustClientsAsPeers(t)
		only13.trustClientsAsPeers(t)
		only12.start(t, program, only12.flags("--tls-max-version=TLS1.2", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"))
		only13.start(t, program, only13.flags("--tls-min-version=TLS1.3"))
		accepted := func(m *member, version uint16, suites ...uint16) string {
			config := presenting(m.caller("app"))
			config.MinVersion, config.MaxVersion, config.CipherSuites = version, version, suites
			return m.accepted(t, config)
		}
		require.Equal(t, "cgmp", accepted(only12, tls.VersionTLS12))
		require.Empty(t, accepted(only12, tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384))
		require.Empty(t, accepted(only12, tls.VersionTLS13))
		require.Equal(t, "cgmp", accepted(only13, tls.VersionTLS13))
		require.Empty(t, accepted(only13, tls.VersionTLS12))
	})
}

func TestAutoTLS(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		m.start(t, program, m.urlFlags("--auto-tls", "--peer-auto-tls"))
		require.Equal(t, "cgmp", m.accepted(t, &tls.Config{InsecureSkipVerify: true}))
		require.FileExists(t, filepath.Join(m.dir, "data/fixtures/peer/key.pem"))
		output, err := run(t, "etcdctl", "--endpoints=https://"+m.client, "--cacert", filepath.Join(m.dir, "data/fixtures/client/cert.pem"), "get", "key")
		require.NoError(t, err, output)
	})
}

func TestConfigFile(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		m.trustClientsAsPeers(t)
		file := m.write(t, "config.yml", []byte(`
data-dir: data
initial-cluster: default=https://`+m.peer+`
listen-peer-urls: https://`+m.peer+`
initial-advertise-peer-urls: https://`+m.peer+`
listen-client-urls: https://`+m.client+`
advertise-client-urls: https://`+m.client+`
listen-metrics-urls: https://`+m.metrics+`,http://`+m.plain+`
client-transport-security:
  cert-file: `+m.ServerCertFile+`
  key-file: `+m.ServerKeyFile+`
  trusted-ca-file: `+m.ClientCAFile+`
  allowed-cn: [app, holdfast-server]
  skip-client-san-verification: true
peer-transport-security:
  cert-file: `+m.PeerCertFile+`
  key-file: `+m.PeerKeyFile+`
  trusted-ca-file: `+m.PeerCAFile+`
  allowed-hostname: [localhost]
`))
		m.start(t, program, []string{"--config-file", file})
		require.Equal(t, "cgm", m.accepted(t, presenting(m.caller("app", "192.0.2.1"))))
		require.Equal(t, "p", m.accepted(t, presenting(m.caller("other", "localhost"))))
		output, err := run(t, "holdfast", "health", "--config-file", file)
		require.NoError(t, err, output)
	})
}

func TestUnixSockets(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		dir := must(os.MkdirTemp("", "tls")) // short enough for a socket's path
		t.Cleanup(func() { os.RemoveAll(dir) })
		plain, secure, peer := "unix://"+dir+"/plain.sock", "unixs://"+dir+"/localhost:1", "unixs://localhost:2"
		m.start(t, program, m.flags("--listen-client-urls", plain+","+secure, "--advertise-client-urls", secure,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer))
		for url, cluster := range map[string]*framework.Cluster{plain: {}, secure: {Credentials: m.Credentials}} {
			exercise(t, cluster.ClientAt(t, url))
			output, err := run(t, "holdfast", append([]string{"health", "--listen-client-urls", url}, m.Flags()...)...)
			require.NoError(t, err, output)
		}
	})
}

func TestCurl(t *testing.T) {
	need.FullRun(t)
	onBoth(t, func(t *testing.T, program string) {
		m := newMember(t)
		m.start(t, program, m.flags())
		flags := (&framework.Cluster{Credentials: m.Credentials}).TLSFlags(t, "curl")
		for option, version := range map[string]string{"--http1.1": "1.1", "--http2": "2", "--http2-prior-knowledge": "2"} {
			// The second request reuses the connection.
			args := append([]string{
				"-sS", "--noproxy", "*", option, "-o", os.DevNull, "-o", os.DevNull, "-w", "%{http_code} %{http_version} %{num_connects};",
				"https://" + m.client + "/health", "https://" + m.client + "/metrics",
			}, flags...)
			output, err := exec.CommandContext(bounded(t), "curl", args...).CombinedOutput()
			require.NoError(t, err, "%s: %s", option, output)
			require.Equal(t, "200 "+version+" 1;200 "+version+" 0;", string(output), option)
		}
	})
}

// kubeadmFlags returns the command line of kubeadm's static pod, except for the flags that depend on
// the version of etcd. As there, one CA signs all certificates.
func kubeadmFlags(t *testing.T, m *member) []string {
	t.Helper()
	pki := filepath.Join(m.dir, "etc/kubernetes/pki/etcd")
	for _, name := range []string{"server", "peer"} {
		require.NoError(t, m.caller("control-plane", "localhost", "127.0.0.1", "::1").Write(pki+"/"+name+".crt", pki+"/"+name+".key"))
	}
	require.NoError(t, m.ClientCA.Pair().Write(pki+"/ca.crt", pki+"/ca.key"))
	return []string{
		"--advertise-client-urls=https://" + m.client,
		"--cert-file=" + pki + "/server.crt",
		"--client-cert-auth=true",
		"--data-dir=" + filepath.Join(m.dir, "var/lib/etcd"),
		"--initial-advertise-peer-urls=https://" + m.peer,
		"--initial-cluster=control-plane=https://" + m.peer,
		"--key-file=" + pki + "/server.key",
		"--listen-client-urls=https://" + m.metrics + ",https://" + m.client,
		"--listen-metrics-urls=http://" + m.plain,
		"--listen-peer-urls=https://" + m.peer,
		"--name=control-plane",
		"--peer-cert-file=" + pki + "/peer.crt",
		"--peer-client-cert-auth=true",
		"--peer-key-file=" + pki + "/peer.key",
		"--peer-trusted-ca-file=" + pki + "/ca.crt",
		"--snapshot-count=10000",
		"--trusted-ca-file=" + pki + "/ca.crt",
	}
}

func TestKubeadm(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	current := []string{"--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"}
	older := []string{"--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval=5s"}
	for name, c := range map[string]struct {
		program string
		flags   []string
	}{"etcd": {"etcd", current}, "holdfast": {"holdfast", current}, "holdfast with older flags": {"holdfast", older}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t)
			m.start(t, c.program, append(kubeadmFlags(t, m), c.flags...))
			for _, path := range []string{"/livez", "/readyz", "/health?exclude=NOSPACE&serializable=true"} {
				code, body := framework.Get(t, "http://"+m.plain+path)
				require.Equal(t, http.StatusOK, code, "%s: %s", path, body)
			}
			_, metrics := framework.Get(t, "http://"+m.plain+"/metrics")
			require.Regexp(t, `(?m)^etcd_server_feature_enabled\{name="InitialCorruptCheck".*\} 1$`, metrics)
			client := (&framework.Cluster{Credentials: m.Credentials}).ClientAs(t, "kube-apiserver-etcd-client", "https://"+m.client)
			exercise(t, client)
			progress := <-client.Watch(bounded(t), "idle", clientv3.WithProgressNotify()) // the default interval is 10 minutes
			require.NoError(t, progress.Err())
			require.True(t, progress.IsProgressNotify())
		})
	}
}
