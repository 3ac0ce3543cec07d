// Package launch runs single programs whose command line, environment and streams a test sets itself.
// Tests that need a working cluster use the package framework instead.
package launch

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	poll = 20 * time.Millisecond
	// shownBytes is how much of the output a failed test shows.
	shownBytes = 3000
)

// Process is a started program. It is killed when its test ends. Do not call Wait; use ExitCode.
type Process struct {
	// Cmd has no Process and no ProcessState in a simulated world.
	*exec.Cmd
	child   runner.Child
	code    int // set before exited is closed
	log     string
	timeout time.Duration
	exited  chan struct{}
}

// Launcher returns the simulated world if the test runs in one, or else the real machine.
func Launcher() runner.Launcher {
	if w := world.Current(); w != nil {
		return w
	}
	return runner.System{}
}

// Start starts cmd. Output returns what it writes to Stdout and Stderr, unless the caller has set them.
// timeout limits each wait for the process.
func Start(tb testing.TB, cmd *exec.Cmd, timeout time.Duration) *Process {
	tb.Helper()
	return StartReading(tb, cmd, timeout, strings.NewReader(""))
}

// StartReading is like Start, and adds output to Output. That is for the other end of the program's
// terminal, and must end when the program does.
func StartReading(tb testing.TB, cmd *exec.Cmd, timeout time.Duration, output io.Reader) *Process {
	tb.Helper()
	log, err := os.Create(filepath.Join(tb.TempDir(), "log"))
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = log.Close() })
	for _, stream := range []*io.Writer{&cmd.Stdout, &cmd.Stderr} {
		if *stream == nil {
			*stream = log
		}
	}
	child, err := Launcher().Launch(cmd)
	require.NoError(tb, err)
	p := &Process{Cmd: cmd, child: child, log: log.Name(), timeout: timeout, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_, _ = io.Copy(log, output) // a terminal ends with an error
		p.code = ExitCode(child.Wait())
	}()
	tb.Cleanup(func() {
		p.Kill()
		if text := p.Output(); tb.Failed() && text != "" {
			tb.Logf("the last output of %s:\n%s", cmd, text[max(0, len(text)-shownBytes):])
		}
	})
	return p
}

// Output returns what the process has printed so far. A read can see the first pages of a write that is in
// progress, so Output omits an unfinished log record while the process runs. Other text, such as a prompt,
// need not end with a newline.
func (p *Process) Output() string {
	running := true
	select {
	case <-p.exited:
		running = false
	default:
	}
	data, _ := os.ReadFile(p.log) // it exists until the test ends
	text := string(data)
	if last := strings.LastIndexByte(text, '\n') + 1; running && strings.HasPrefix(text[last:], `{"`) {
		return text[:last]
	}
	return text
}

// Await waits until the process has printed text. It fails the test if the process exits without that.
func (p *Process) Await(tb testing.TB, text string) {
	tb.Helper()
	for deadline := time.After(p.timeout); !strings.Contains(p.Output(), text); {
		select {
		case <-time.After(poll):
		case <-p.exited:
			require.Contains(tb, p.Output(), text, "%s has exited", p.Cmd)
		case <-deadline:
			require.Contains(tb, p.Output(), text, "%s", p.Cmd)
		}
	}
}

// ExitCode waits for the process to exit. It returns -1 if a signal ended it.
func (p *Process) ExitCode(tb testing.TB) int {
	tb.Helper()
	select {
	case <-p.exited:
	case <-time.After(p.timeout):
		tb.Fatalf("%s is still running", p.Cmd)
	}
	return p.code
}

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Signal sends a signal to the process.
func (p *Process) Signal(signal os.Signal) error { return p.child.Signal(signal) }

// Kill kills the process if it is still running, and waits for its exit.
func (p *Process) Kill() {
	_ = p.Signal(os.Kill)
	<-p.exited
}

// Stop sends SIGTERM to the process, which must be running, and returns its exit code.
func (p *Process) Stop(tb testing.TB) int {
	tb.Helper()
	require.NoError(tb, p.Signal(syscall.SIGTERM))
	return p.ExitCode(tb)
}
