// Package operator tests what an operator sees of real processes: logs, data directories and the
// messages for common mistakes.
package operator

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdctl", "etcdutl")...))
}

const (
	timeout = 40 * time.Second
	poll    = 20 * time.Millisecond
)

var bounded = testctx.Factory(timeout)

func localURL(port int) string { return fmt.Sprintf("http://127.0.0.1:%d", port) }

func freePorts(t *testing.T) runner.Ports {
	t.Helper()
	plan, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	return plan["n1"]
}

// member returns the flags of a single-member cluster on free ports, and its client URL.
func member(t *testing.T, name string) (flags []string, client string) {
	t.Helper()
	ports := freePorts(t)
	client, peer := localURL(ports.Admin), localURL(ports.Peer)
	return []string{
		"--name", name, "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", name + "=" + peer,
	}, client
}

// start runs a program in dir until the test ends. If output is not nil, the program writes to it.
func start(t *testing.T, dir string, output io.Writer, program string, args ...string) *launch.Process {
	t.Helper()
	cmd := exec.Command(framework.Program(t, program), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, output, output
	if len(args) > 0 && strings.HasPrefix(args[0], "--") { // a server
		cmd.Env = append(os.Environ(), framework.QuickStart(program)...)
	}
	return launch.Start(t, cmd, timeout)
}
