package operator

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// holdfast runs a command with only the given variables, and returns its output and exit code.
func holdfast(t *testing.T, env []string, args ...string) (string, int) {
	t.Helper()
	cmd := exec.Command(framework.Program(t, "holdfast"), args...)
	cmd.Env = append(slices.Clone(env), "ETCDCTL_COMMAND_TIMEOUT=30s", "ETCDCTL_DIAL_TIMEOUT=30s")
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	err := launch.Run(bounded(t), cmd)
	return output.String(), launch.ExitCode(err)
}

func TestCtl(t *testing.T) {
	t.Parallel()
	endpoint := framework.Standalone(t, framework.Options{}).Endpoints()[0]
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"ctl put ctl hello", "OK\n", 0},
		{"ctl -w simple get ctl", "ctl\nhello\n", 0},
		{"ctl compact 2", "compacted revision 2", 0}, // an abbreviation
		{"ctl get", "Error: get command needs one argument", 128},
		{"help ctl", "member", 0},
		{"vers", `unknown command "vers"`, 1},
		{"get foo", "did you mean `holdfast ctl get`?", 1},
		{"stauts", "did you mean `holdfast status`?", 1},
		{"backup lsit", "did you mean `holdfast backup list`?", 1},
		{"--help", "follow below\n\nCommands:\n  status ", 0},
		{"status --events", " became the leader in term ", 0},
		{"status --endpoints=" + strings.Replace(endpoint, "http:", "https:", 1), "the server does not use TLS", 1},
	} {
		output, code := holdfast(t, []string{"ETCDCTL_ENDPOINTS=" + endpoint}, strings.Fields(c.args)...)
		require.Contains(t, output, c.want)
		require.Equal(t, c.code, code, c.args)
	}
	output, code := holdfast(t, []string{"ETCDCTL_ENDPOINTS=unix://" + t.TempDir() + "/none"}, "ctl", "get", "k")
	require.Contains(t, output, "nothing listens at")
	require.NotZero(t, code)
	watch := start(t, "", nil, "holdfast", "ctl", "--endpoints", endpoint, "--dial-timeout=30s", "watch", "--rev=2", "ctl", "--", "echo", "changed")
	watch.Await(t, "hello\nchanged\n")
	stop(t, watch)
}

func TestEtcdsProxyCommandsNameTheirReplacements(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{"grpc-proxy": "--consensus-endpoints", "gateway": "load balancer"} {
		output, code := holdfast(t, nil, command, "start", "--endpoints=x")
		require.Contains(t, output, want)
		require.Equal(t, 1, code)
	}
}

func TestClientCommandsExplainTLSFailures(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{TLS: true})
	endpoint := c.Endpoints()[0]
	flags := strings.Fields(strings.ReplaceAll(strings.Join(c.TLSFlags(t, "root"), " "), "=", " "))
	variable := func(name string) string {
		return "ETCDCTL_" + strings.ToUpper(name) + "=" + flags[slices.Index(flags, "--"+name)+1]
	}
	secure := "ETCDCTL_ENDPOINTS=" + endpoint
	for _, command := range []string{"status", "top"} {
		for want, env := range map[string][]string{
			"the server expects TLS: use an https:// endpoint": {"ETCDCTL_ENDPOINTS=" + framework.HostPort(t, endpoint)},
			"check --cacert": {secure},
			"the server requires a client certificate: set --cert and --key": {secure, variable("cacert")},
		} {
			output, code := holdfast(t, env, command)
			require.Contains(t, output, want, command)
			require.Equal(t, 1, code)
		}
	}
	output, code := holdfast(t, []string{secure, variable("cacert"), variable("cert"), variable("key")}, "top")
	require.Zero(t, code, output)
}
