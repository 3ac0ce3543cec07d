package config

import "regexp"

// toolingVariable matches the variables of the Compose files, the scripts and the tests. No program reads them.
var toolingVariable = regexp.MustCompile(
	`^(HOLDFAST_(TAG|CA_BUNDLE|CERTS_DIR|SEED|SIMULATED_\w+|\w+_(IMAGE|PORT))|ETCD_IMAGE)$`)

// ownFlags lists the flags of all Holdfast programs and commands, except for etcd's. A program knows only its own, but
// may share its environment with any other. Tests compare the list with the manual and the commands.
const ownFlags = `
advertise-peer-urls atomic-catch-up-bytes audit-log audit-log-maxbackups audit-log-maxsize auth-jwt-token auto-defrag
add-prefix allow-empty at deletions exclude-leased file flatten follow only-missing strip-prefix
auto-defrag-delay auto-defrag-free-bytes auto-defrag-free-percent auto-membership avoid-degraded-members bump-revision
bus-cert-file bus-key-file bus-listen bus-trusted-ca-file bus-users-file cacert cert client-cert-allowed-cn
can-stop cluster-secret-file create-cluster-secret wait
command-timeout compact compress-values consensus-endpoints console-fallback-urls console-hosts console-jaeger-url
console-writes delete-extra dial-timeout discard-v2-keys drain-delay drain-timeout dry-run early-commit
encryption-key-file endpoints events feed-buffer-bytes fence-timeout flush-interval from from-auth-jwt-token
from-cacert from-cert from-insecure-skip-tls-verify from-insecure-transport from-key from-password from-password-file
from-user from-wal-dir hex in-place include-leased initial-memory-map-size initial-root-password-file
insecure-discovery insecure-skip-tls-verify
insecure-transport keepalive-time keepalive-timeout key leader-priority lease-clock-drift-percent limit
listen-admin-urls listen-all listen-before-bootstrap listen-console-proxy-protocol-urls listen-console-urls
listen-proxy-protocol-urls
load-prefix-depth mark-compacted max-connection-age max-connection-age-grace max-recv-bytes member-flag members memory
metrics-skip-client-san-verification nats-ca-file nats-cert-file nats-creds-file nats-key-file nats-nkey-file nats-url
once otlp-endpoint otlp-sample-limit otlp-sample-ratio output password password-file peer-server-name port prefix
proxy-protocol-from replica retention revision rows show-secrets since skip-hash-check snapshot-interval
snapshot-send-bytes-per-second sort spread-streams storage-depth storage-prefix takeover-timeout temp-dir time
timeline to to-auth-jwt-token to-cacert to-cert to-insecure-skip-tls-verify to-insecure-transport to-key to-password
to-password-file to-prefix to-user trace-keys trusted-forwarders until user watch-buffer-bytes wipe write-out yes zone`

// lookalikes lists the variables of Compose and of Bitnami's scripts that a user could expect every server to read.
const lookalikes = "HOLDFAST_ADVERTISE_CLIENT_URLS " + envRootPassword + " " + envRootPasswordFile

// isForeign reports whether a variable is meant for another program or command.
func isForeign(name string) bool {
	flag := flagName(name)
	return EnvName(flag) == name && hasWord(ownFlags, flag) || hasWord(lookalikes, name)
}
