package robustness

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// knownFlags has the result of flagsOf for each path.
var knownFlags sync.Map

// flagsOf returns the names of the flags in a program's help.
func flagsOf(t *testing.T, program string) map[string]bool {
	t.Helper()
	known, _ := knownFlags.Load(program)
	if names, ok := known.(map[string]bool); ok {
		return names
	}
	help, err := launch.CombinedOutput(t.Context(), program, "--help")
	if strings.Contains(help, "--help-all") {
		help, err = launch.CombinedOutput(t.Context(), program, "--help-all")
	}
	require.NoError(t, err, "%s", help)
	names := map[string]bool{}
	for _, match := range regexp.MustCompile(`(?m)^ {2,6}(?:-\w, )?--([\w-]+)`).FindAllStringSubmatch(help, -1) {
		names[match[1]] = true
	}
	knownFlags.Store(program, names)
	return names
}

// unvaried returns shell patterns for the flags that are no dimension, by the reason for that.
func unvaried() map[string]string {
	return map[string]string{
		"every process has its own value": "name data-dir listen-client-urls listen-peer-urls listen-admin-urls listen-metrics-urls " +
			"advertise-client-urls advertise-peer-urls initial-advertise-peer-urls nats-url",
		"the operator actions set it": "initial-cluster-state initial-cluster-token " +
			"force-new-cluster",
		"it concerns a first start or a force; see tests/data/migrate": "listen-before-bootstrap bump-revision",
		"it only changes what is logged, traced or measured": "audit-log* log-* enable-log-rotation *distributed-tracing* otlp-* " +
			"trace-keys " +
			"metrics enable-pprof warning-* load-prefix-depth trusted-forwarders",
		"it is another source of settings or members, which the suite flags covers": "config-file discovery*",
		"it decides only who may connect, which the suite tls covers": "*auto-tls self-signed-cert-validity " +
			"cipher-suites tls-m??-version " +
			"*-cert-allowed-* *-crl-file *client-cert-file *client-key-file *skip-client-san-verification peer-server-name " +
			"initial-root-password-file nats-creds-file nats-nkey-file",
		"every split system without TLS has a secret; see tests/api/sidedoors": "*cluster-secret*",
		"it concerns a port that the clients here do not use": "bus-* console-* listen-console-urls listen-client-http-urls " +
			"enable-grpc-gateway cors host-whitelist *proxy-protocol-*",
		"it limits requests far above the workload's": "max-request-bytes max-txn-ops max-concurrent-streams",
		"it only paces work inside one process, which tests of that process cover": "backend-batch-* compaction-batch-limit " +
			"compaction-sleep-interval memory-mlock socket-reuse-port",
		"it concerns only a client's own connection, which stays intact here": "grpc-keepalive-* max-connection-age* drain-* " +
			"watch-progress-notify-interval spread-streams",
		"it gives up a guarantee that is checked here":                            "unsafe-no-fsync strict-reconfig-check",
		"the history check must know each compaction, so the workload compacts":   "auto-compaction-*",
		"a JWT ends with each change of a role; tests/api/auth covers it":         "auth-token",
		"all processes share one clock; the lease simulation varies clock rates":  "lease-clock-drift-percent",
		"it only moves files; tests/faults/automember covers a late volume there": "wal-dir",
	}
}

// TestEveryFlagIsADimensionOrHasAReason makes a new feature join the generated clusters, unless its author decides otherwise.
func TestEveryFlagIsADimensionOrHasAReason(t *testing.T) {
	t.Parallel()
	all := map[string]bool{}
	for _, program := range append(except(framework.SplitPrograms(), "nats-server"), "holdfast") {
		maps.Copy(all, flagsOf(t, framework.Program(t, program)))
	}
	delete(all, "help")
	delete(all, "help-all")
	delete(all, "version")
	patterns := slices.Collect(maps.Values(unvaried()))
	for _, d := range dimensions() {
		patterns = append(patterns, d.flags)
	}
	left := slices.Sorted(maps.Keys(all))
	for pattern := range strings.FieldsSeq(strings.Join(patterns, " ")) {
		before := len(left)
		left = slices.DeleteFunc(left, func(name string) bool {
			matches, _ := path.Match(flagName(pattern), name) // a malformed pattern matches nothing
			return matches
		})
		assert.Less(t, len(left), before, "%q matches no flag, or only flags that are listed twice", pattern)
	}
	assert.Empty(t, left, "add these flags to a dimension in config_test.go, or to unvaried with a reason")
}
