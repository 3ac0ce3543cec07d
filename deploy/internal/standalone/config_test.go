package standalone

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

// sample has the keys and values of the sample configuration file that etcd comes with.
const sample = `
name: default
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: proxy
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: etcd-cluster
initial-cluster-state: new
strict-reconfig-check: false
enable-pprof: true
proxy: "off"
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security: {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false}
peer-transport-security: {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false}
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
tls-min-version: TLS1.2
tls-max-version: TLS1.3
`

// With flags, who listens elsewhere must say where clients reach it; a file may leave that out, as with etcd.
func TestFileThatListensElsewhere(t *testing.T) {
	for _, source := range []config.Source{
		{Args: []string{"--listen-client-urls=http://127.0.0.1:1"}},
		{Args: []string{"--config-file=c.yml"}, ReadFile: func(string) ([]byte, error) { return []byte("listen-client-urls: http://127.0.0.1:1"), nil }},
	} {
		set := config.NewSet(program)
		s := newSettings()
		s.declare(set)
		outcome, err := set.Parse(source)
		require.NoError(t, err)
		require.Equal(t, source.ReadFile != nil, s.finish(outcome) == nil)
	}
}

func TestSampleFileOfEtcd(t *testing.T) {
	set := config.NewSet(program)
	s := newSettings()
	s.declare(set)
	outcome, err := set.Parse(config.Source{
		Args:     []string{"--config-file", "etcd.conf.yml"},
		ReadFile: func(string) ([]byte, error) { return []byte(sample), nil },
	})
	require.NoError(t, err)
	require.NoError(t, s.finish(outcome))
	require.True(t, s.proxy.Profiles)
	require.Equal(t, "debug", s.proxy.LogLevel.String())
}
