package config

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// etcdFlags lists the flags of etcd 3.7, followed by those that only its help text, its configuration
// file or its earlier versions have. See also renamedFlags and gateFlags.
const etcdFlags = `
advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname client-cert-auth
client-cert-file client-crl-file client-key-file compact-hash-check-time compaction-batch-limit
compaction-sleep-interval config-file corrupt-check-time cors data-dir discovery-cacert discovery-cert
discovery-dial-timeout discovery-endpoints discovery-fallback discovery-insecure-skip-tls-verify
discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout discovery-key discovery-password
discovery-request-timeout discovery-srv discovery-srv-name discovery-token discovery-user
distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
distributed-tracing-service-name downgrade-check-time election-timeout enable-distributed-tracing
enable-grpc-gateway enable-log-rotation enable-pprof feature-gates force-new-cluster grpc-keepalive-interval
grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls
initial-cluster initial-cluster-state initial-cluster-token initial-election-tick-advance key-file
listen-client-http-urls listen-client-urls listen-metrics-urls listen-peer-urls log-format log-level log-outputs
log-rotation-config-json logger max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops
max-wals memory-mlock metrics name peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file
peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file
peer-skip-client-san-verification peer-trusted-ca-file pre-vote quota-backend-bytes raft-read-timeout
raft-write-timeout self-signed-cert-validity snapshot-catchup-entries snapshot-count socket-reuse-address
socket-reuse-port strict-reconfig-check tls-max-version tls-min-version trusted-ca-file unsafe-no-fsync
v2-deprecation version wal-dir warning-apply-duration warning-unary-request-duration watch-progress-notify-interval

debug discovery discovery-proxy enable-v2 experimental-enable-v2v3 grpc-additional-server-options log-output
log-package-levels next-cluster-version-compatible proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout
proxy-refresh-interval proxy-write-timeout
` + defunctFlags

// defunctFlags are flags of etcd 0.x that etcd still parses, with or without a value.
const defunctFlags = `
cluster-active-size cluster-remove-delay cluster-sync-interval config force max-result-buffer max-retry-attempts
peer-election-timeout peer-heartbeat-interval retry-interval snapshot v vv`

// boolFlags are the etcdFlags that need no value.
const boolFlags = `
auto-tls client-cert-auth debug discovery-insecure-skip-tls-verify discovery-insecure-transport
enable-distributed-tracing enable-grpc-gateway enable-log-rotation enable-pprof enable-v2 force-new-cluster
initial-election-tick-advance memory-mlock next-cluster-version-compatible peer-auto-tls peer-client-cert-auth
peer-skip-client-san-verification pre-vote socket-reuse-address socket-reuse-port strict-reconfig-check unsafe-no-fsync
` + defunctFlags

// listFlags are the etcdFlags of type string that may be a list in a configuration file.
const listFlags = "cors discovery-endpoints feature-gates host-whitelist initial-cluster log-outputs"

const flagGates = "feature-gates"

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// etcdFlagSet declares every name that etcd has or had. Only the names and types are used.
func etcdFlagSet() *pflag.FlagSet {
	f := newFlagSet("etcd")
	declare := func(name, current string) {
		if hasWord(boolFlags, current) {
			f.Bool(name, false, "")
		} else {
			f.String(name, "", "")
		}
	}
	for name := range strings.FieldsSeq(etcdFlags) {
		declare(name, name)
	}
	for old, current := range renamedFlags() {
		declare(old, current)
	}
	for old := range gateFlags() {
		f.Bool(old, false, "")
	}
	return f
}

// isEtcdFlag reports whether etcd has or had the flag.
func isEtcdFlag(name string) bool {
	return hasWord(etcdFlags, name) || renamedFlags()[name] != "" || gateFlags()[name] != ""
}

// nestedKeys maps the keys in the sections of etcd's configuration file, as section.key, to flags. A
// key that has no flag maps to "".
func nestedKeys() map[string]string {
	const client, peer, discovery = "client-transport-security.", "peer-transport-security.", "discovery-config.client."
	keys := map[string]string{
		client + "allowed-cn": "client-cert-allowed-cn", client + "allowed-hostname": "client-cert-allowed-hostname",
		client + "skip-client-san-verification": "metrics-skip-client-san-verification",

		peer + "allowed-cn": "peer-cert-allowed-cn", peer + "allowed-hostname": "peer-cert-allowed-hostname",
		peer + "skip-client-san-verification": "peer-skip-client-san-verification",

		"socket-options.reuse-port": "socket-reuse-port", "socket-options.reuse-address": "socket-reuse-address",

		"discovery-config.token": "discovery-token", discovery + "auth.username": "discovery-user", discovery + "auth.password": "discovery-password",
		discovery + "auth.token": "", discovery + "max-request-bytes": "", discovery + "max-recv-bytes": "", discovery + "secure.server-name": "",
	}
	for key := range strings.FieldsSeq("cert-file key-file client-cert-file client-key-file trusted-ca-file client-cert-auth auto-tls") {
		keys[client+key], keys[peer+key] = key, "peer-"+key
	}
	for key := range strings.FieldsSeq("endpoints request-timeout dial-timeout keepalive-time keepalive-timeout") {
		keys[discovery+key] = "discovery-" + key
	}
	for key := range strings.FieldsSeq("cert key cacert insecure-transport insecure-skip-tls-verify") {
		keys[discovery+"secure."+key] = "discovery-" + key
	}
	return keys
}

// The prefixes of environment variables.
const (
	etcdPrefix = "ETCD_"
	oursPrefix = "HOLDFAST_"
)

// EnvName returns the name of the environment variable for a flag.
func EnvName(flag string) string {
	prefix := oursPrefix
	if isEtcdFlag(flag) {
		prefix = etcdPrefix
	}
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// flagName returns the name of the flag for an environment variable.
func flagName(env string) string {
	_, rest, _ := strings.Cut(env, "_")
	return strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
}
