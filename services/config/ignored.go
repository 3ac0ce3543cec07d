package config

import (
	"slices"
	"strings"
	"time"
)

// unused describes etcd settings that no Holdfast program declares.
type unused struct {
	names string
	// matching is the value that describes Holdfast's fixed behaviour, and so is accepted without a warning.
	matching string
	reason   string
}

func unusedSettings() []unused {
	const removed = "etcd has removed it too"
	return []unused{
		{"backend-bbolt-freelist-type", "map", "the free list is always a map"},
		{"downgrade-check-time", "", "Holdfast has no cluster downgrade to monitor"},
		{"initial-election-tick-advance", "true", "it only tunes the time until the first election, which Holdfast does not make configurable"},
		{"logger", "zap", "there is one logger; see --log-format"},
		{"max-snapshots", "", "the database is the only snapshot"},
		{"max-wals", "", "log segments are released as soon as the log is truncated; see --snapshot-count"},
		{"pre-vote", "true", "Pre-Vote is always on; it only keeps a rejoining member from forcing an election"},
		{"raft-read-timeout raft-write-timeout", "5s", "members talk over gRPC, which detects dead connections with keepalive pings"},
		{"socket-reuse-address", "true", "listeners always set SO_REUSEADDR"},
		{"discovery-fallback", "exit", "a member whose discovery fails always exits"},
		{"grpc-additional-server-options", "", "it only applies to etcd as a Go library"},
		{"v2-deprecation enable-v2 experimental-enable-v2v3", "", "like etcd 3.6 and later, Holdfast has no v2 store or API"},
		{"proxy", "off", ""}, // any other value is refused
		{"proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout", "", "there is no v2 proxy"},
		{"discovery-proxy", "", "there is no v2 discovery"},
		{"debug log-package-levels", "", removed + "; use --log-level"},
		{"log-output", "", removed + "; use --log-outputs"},
		{"next-cluster-version-compatible", "", removed},
		{defunctFlags, "", "etcd ignores it too"},
	}
}

// ignore handles an etcd setting that the program does not declare. It warns with the reason why the
// setting has no effect, or refuses it if ignoring it would be unsafe.
func (p *parser) ignore(set setting) {
	name := set.flag.Name
	if set.value == "" {
		return
	}
	note := unused{reason: "it configures another Holdfast program, not " + p.program}
	for _, u := range unusedSettings() {
		if hasWord(u.names, name) {
			note = u
		}
	}
	switch off := sameValue(set.value, "false"); {
	case sameValue(set.value, note.matching), name == "proxy" && off: // a YAML tool may have rewritten off as false
	case name == "proxy":
		p.problem("%s is refused: there is no v2 proxy, and this process would start as a server with its own data; "+
			"run Holdfast's proxy program instead", set.from)
	case isTLSFlag(name) && !off:
		p.problem("%s is refused: %s has no TLS settings, and ignoring this one would leave connections unprotected", set.from, p.program)
	default:
		p.warn("%s is ignored: %s", set.from, note.reason)
	}
}

// sameValue reports whether two texts are the same word or duration.
func sameValue(a, b string) bool {
	x, errX := time.ParseDuration(a)
	y, errY := time.ParseDuration(b)
	return strings.EqualFold(a, b) || errX == nil && errY == nil && x == y
}

// isTLSFlag reports whether an etcd flag enables TLS or restricts its callers.
func isTLSFlag(name string) bool {
	return slices.ContainsFunc([]string{"cert-file", "key-file", "ca-file", "crl-file", "cert-auth", "auto-tls", "-allowed-"},
		func(part string) bool { return strings.Contains(name, part) })
}
