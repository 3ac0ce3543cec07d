package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// standing declares every etcd setting, with the value that matches Holdfast's fixed behavior as
// its default. For most settings that is the empty string. A service's own flags take precedence
// over these.
func standing() *pflag.FlagSet {
	f := newFlagSet("etcd")
	for name := range strings.FieldsSeq(`
		auto-tls client-cert-auth enable-distributed-tracing enable-grpc-gateway enable-log-rotation enable-pprof force-new-cluster
		memory-mlock peer-auto-tls peer-client-cert-auth peer-skip-client-san-verification
		experimental-initial-corrupt-check socket-reuse-address socket-reuse-port unsafe-no-fsync`) {
		f.Bool(name, false, "")
	}
	f.Bool("pre-vote", true, "")
	f.Bool("strict-reconfig-check", true, "")
	f.String("cors", "*", "")
	f.Duration("raft-read-timeout", 5*time.Second, "")
	f.Duration("raft-write-timeout", 5*time.Second, "")
	f.Duration("warning-apply-duration", 100*time.Millisecond, "")
	f.Duration("warning-unary-request-duration", 300*time.Millisecond, "")
	f.String("auth-token", "simple", "")
	f.Uint("auth-token-ttl", 300, "")
	f.Duration("backend-batch-interval", 0, "") // 0 selects the server's default
	f.Uint("backend-batch-limit", 0, "")
	f.String("backend-bbolt-freelist-type", "map", "")
	f.Uint("bcrypt-cost", 10, "")
	f.Uint("bootstrap-defrag-threshold-megabytes", 0, "")
	f.Duration("grpc-keepalive-interval", 2*time.Hour, "")
	f.Duration("grpc-keepalive-min-time", 5*time.Second, "")
	f.Duration("grpc-keepalive-timeout", 20*time.Second, "")
	f.String("host-whitelist", "*", "")
	f.String("log-format", "json", "")
	f.String("logger", "zap", "")
	f.Uint32("max-concurrent-streams", 1<<32-1, "")
	f.Uint("max-learners", 1, "")
	f.String("metrics", "basic", "")
	f.String("proxy", "off", "")
	f.Func("log-outputs", "", func(text string) error {
		if text != "default" && text != "stderr" {
			return fmt.Errorf("cannot log to %s: only stderr is supported", text)
		}
		return nil
	})

	// Any value is accepted for the options of features that cannot be enabled (TLS in a Set without
	// its flags, discovery, log rotation, etcd's tracing, downgrades and the etcd v2 proxy), and for
	// --initial-election-tick-advance. The same holds for the file retention counts: the log is
	// truncated every --snapshot-count entries, and the database is the only snapshot.
	f.Bool("discovery-insecure-transport", true, "")
	f.Bool("discovery-insecure-skip-tls-verify", false, "")
	for name := range strings.FieldsSeq(`
		cipher-suites self-signed-cert-validity tls-max-version tls-min-version
		discovery-dial-timeout discovery-fallback discovery-keepalive-time discovery-keepalive-timeout discovery-request-timeout
		log-rotation-config-json
		distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
		downgrade-check-time v2-deprecation
		proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout
		initial-election-tick-advance max-snapshots max-wals`) {
		f.Func(name, "", func(string) error { return nil })
	}

	for name := range strings.FieldsSeq(etcdFlags) {
		if f.Lookup(name) == nil {
			f.String(name, "", "")
		}
	}
	return f
}

// stands reports whether an etcd setting is empty or matches Holdfast's fixed behavior.
func (s setting) stands() bool {
	return s.value == "" || s.flag.Value.Set(s.value) == nil && s.flag.Value.String() == s.flag.DefValue
}

// refusal describes a rejected etcd setting and the value that would be accepted.
func (s setting) refusal() string {
	if s.flag.DefValue == "" {
		return s.from
	}
	return fmt.Sprintf("%s (only %s)", s.from, s.flag.DefValue)
}
