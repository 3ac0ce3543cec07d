package flags

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// etcdHelp returns the help text of the real etcd.
func etcdHelp(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), framework.Program(t, "etcd"), "--help").CombinedOutput()
	require.NoError(t, err)
	return string(out)
}

// chosen returns values for the flags whose default suggests no other valid value.
func chosen(s *server, help string) map[string]string {
	var gates []string
	for _, gate := range regexp.MustCompile(`(\w+)=true\|false .*default=(\w+)`).FindAllStringSubmatch(help, -1) {
		gates = append(gates, gate[1]+"="+strconv.FormatBool(gate[2] == "false"))
	}
	values := s.urls()
	maps.Copy(values, map[string]string{
		"name": "m1", "initial-cluster": "m1=" + s.peerURL(), "initial-cluster-state": "existing", "feature-gates": strings.Join(gates, ","),
		"listen-client-http-urls": "http://" + s.host + ":12381", "listen-metrics-urls": "http://" + s.host + ":12382",
		"distributed-tracing-address": s.host + ":14317", "discovery-endpoints": s.host + ":12383", "cors": "http://a.test",
		"memory-mlock": "true", "enable-grpc-gateway": "false", "bootstrap-defrag-threshold-megabytes": "1", "snapshot-catchup-entries": "100",
		"backend-batch-interval": "50ms", "compaction-sleep-interval": "1ms", "downgrade-check-time": "1s", "max-concurrent-streams": "100",
		"quota-backend-bytes": "100000000", "backend-bbolt-freelist-type": "array", "auto-compaction-mode": "revision", "metrics": "extensive",
		"cipher-suites": "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "tls-min-version": "TLS1.3", "tls-max-version": "TLS1.3",
		"auth-token": "jwt,sign-method=HS256,priv-key=secret", "log-level": "debug", "log-format": "console", "log-outputs": "server.log",
		"log-rotation-config-json": `{"maxsize": 5}`, "election-timeout": "1010",
	})
	return values
}

// everyFlag returns each flag in etcd's help text with a value that is not its default.
func everyFlag(t *testing.T, s *server) map[string]string {
	t.Helper()
	help := etcdHelp(t)
	values, flags := chosen(s, help), map[string]string{}
	for _, line := range regexp.MustCompile(`(?m)^  --([\w-]+) ?'?(.*?)'?$`).FindAllStringSubmatch(help, -1) {
		name, standard := line[1], line[2]
		number, errNumber := strconv.Atoi(standard)
		duration, errDuration := time.ParseDuration(standard)
		switch {
		case values[name] != "":
			flags[name] = values[name]
		case standard == "true" || standard == "false":
			flags[name] = strconv.FormatBool(standard == "false")
		case errNumber == nil:
			flags[name] = strconv.Itoa(number + 1)
		case errDuration == nil:
			flags[name] = (duration + time.Second).String()
		default:
			flags[name] = "other-" + name
		}
		require.NotEqual(t, standard, flags[name], name)
	}
	require.Greater(t, len(flags), 100)
	return flags
}

// One run reports every problem, so an unknown flag ends each program after it has parsed the rest.
func TestEveryFlagIsAccepted(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	flags := everyFlag(t, s)
	for _, program := range []string{"holdfast", "consensus-node", "proxy", "watch-hub", "lease-service"} {
		want := program + ": unknown flag: --end (see --help)\n"
		s.env = nil
		require.Equal(t, want, s.refusal(program, append(asFlags(flags), "--end")...))
		require.Equal(t, want, s.refusal(program, s.asFile(flags, ""), "--end"))
		for name, value := range flags {
			s.env = append(s.env, "ETCD_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
		}
		require.Equal(t, want, s.refusal(program, "--end"))
	}
}

// The keys are the JSON tags of etcd's configuration types.
func TestEveryConfigKeyIsAccepted(t *testing.T) {
	t.Parallel()
	root, err := framework.Root()
	require.NoError(t, err)
	list := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "go.etcd.io/etcd/server/v3")
	list.Dir = root
	module, err := list.Output()
	require.NoError(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(module)), "embed", "config.go"))
	require.NoError(t, err)
	top, security, _ := strings.Cut(string(source), "type securityConfig struct")
	tags := regexp.MustCompile(`json:"(\w[\w-]*)`)

	s := newServer(t)
	flags, keys := everyFlag(t, s), map[string]string{}
	for _, tag := range tags.FindAllStringSubmatch(top, -1) {
		keys[tag[1]] = flags[tag[1]]
	}
	require.Greater(t, len(keys), 70)
	section := ":\n"
	for _, tag := range tags.FindAllStringSubmatch(security, -1) {
		section += "  " + tag[1] + ": true\n"
	}
	maps.DeleteFunc(keys, func(key, _ string) bool {
		return strings.HasSuffix(key, "-transport-security") || key == "socket-options" || key == "discovery-config"
	})
	file := s.asFile(keys, "client-transport-security"+section+"peer-transport-security"+section+`
socket-options: {reuse-port: true, reuse-address: true}
discovery-config:
  token: t
  client:
    {endpoints: [a, b], request-timeout: 1, dial-timeout: 1, keepalive-time: 1, keepalive-timeout: 1, max-request-bytes: 1, max-recv-bytes: 1,
     secure: {cert: a, key: b, cacert: c, server-name: d, insecure-transport: false, insecure-skip-tls-verify: true},
     auth: {username: a, password: b, token: c}}
`)
	require.Equal(t, "holdfast: unknown flag: --end (see --help)\n", s.refusal("holdfast", file, "--end"))
}

// A server starts with all flags at once, except those that exclude another or need certificate files
// or privileges. Each flag is then either one of its settings or the subject of a note.
func TestEveryFlagWorksOrIsNoted(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := everyFlag(t, s)
	given := maps.Clone(all)
	exclusive := regexp.MustCompile(`-file$|-allowed-|cert-auth$|` +
		`^(memory-mlock|tls-min-version|initial-cluster-state|discovery-(srv|token|endpoints))$`)
	maps.DeleteFunc(given, func(name, _ string) bool { return exclusive.MatchString(name) })
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "secret"), []byte(strings.Repeat("s", 64)), 0o600))
	s.start(asFlags(given)...)
	s.awaitReady()
	s.stop()

	log := s.read("server.log")
	for name := range all {
		setting := regexp.MustCompile(`[\[ ]` + name + `:`).MatchString(log)
		noted := strings.Contains(log, "--"+name+" is ignored: ")
		require.True(t, setting || noted || name == "socket-reuse-address", "--%s is missing in\n%s", name, log) // listeners always set SO_REUSEADDR
	}
	require.NotContains(t, log, "configures another Holdfast program")
	require.NotContains(t, log, all["discovery-password"])
	require.Contains(t, log, "feature gate SetMemberLocalAddr=true is ignored")
}
