// Package operator tests what an operator sees of real processes: logs, data directories and the
// messages for common mistakes.
package operator

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/framework"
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

// process is a program whose output goes to a file. It is killed when the test ends.
type process struct {
	*exec.Cmd
	log    string
	exited chan struct{}
}

// start runs a program in dir. If output is not nil, it replaces the log file.
func start(t *testing.T, dir string, output *os.File, program string, args ...string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(framework.Program(t, program), args...), log: filepath.Join(t.TempDir(), "log"), exited: make(chan struct{})}
	if output == nil {
		var err error
		output, err = os.Create(p.log)
		require.NoError(t, err)
		defer output.Close()
	}
	p.Dir, p.Stdout, p.Stderr = dir, output, output
	require.NoError(t, p.Start())
	go func() { _ = p.Wait(); close(p.exited) }()
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			text := p.output()
			t.Logf("the last output of %s:\n%s", program, text[max(0, len(text)-2000):])
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.Process.Kill()
	<-p.exited
}

func (p *process) output() string {
	data, _ := os.ReadFile(p.log)
	return string(data)
}

// await waits until the process has printed text.
func (p *process) await(t *testing.T, text string) {
	t.Helper()
	for deadline := time.After(timeout); !strings.Contains(p.output(), text); {
		select {
		case <-time.After(poll):
		case <-p.exited:
			require.Contains(t, p.output(), text, "the process exited")
		case <-deadline:
			require.Contains(t, p.output(), text)
		}
	}
}

// exitCode waits for the process to exit by itself.
func (p *process) exitCode(t *testing.T) int {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(timeout):
		t.Fatalf("the process is still running:\n%s", p.output())
	}
	return p.ProcessState.ExitCode()
}
