package docs

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	timeout = time.Minute
	poll    = 20 * time.Millisecond
)

// terminal is a bash process that stops at the first failing command.
type terminal struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	output string // path of the file with stdout and stderr
	seen   int    // bytes of the output that belong to finished commands
	exited chan struct{}
}

func openTerminal(t *testing.T, dir string, env []string) *terminal {
	t.Helper()
	term := &terminal{output: filepath.Join(t.TempDir(), "output"), exited: make(chan struct{})}
	output, err := os.Create(term.output)
	require.NoError(t, err)
	defer func() { require.NoError(t, output.Close()) }()
	term.cmd = exec.CommandContext(t.Context(), "bash", "-e")
	term.cmd.Dir, term.cmd.Env, term.cmd.Stdout, term.cmd.Stderr = dir, env, output, output
	term.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	term.cmd.Cancel = func() error { return nil } // the cleanup ends the whole process group
	term.stdin, err = term.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, term.cmd.Start())
	go func() { _ = term.cmd.Wait(); close(term.exited) }()
	t.Cleanup(func() {
		_ = syscall.Kill(-term.cmd.Process.Pid, syscall.SIGKILL)
		<-term.exited
	})
	return term
}

// start types a command without waiting for it.
func (term *terminal) start(t *testing.T, command string) {
	t.Helper()
	_, err := fmt.Fprintln(term.stdin, command)
	require.NoError(t, err)
}

// run types commands, requires that they succeed, and returns their output.
func (term *terminal) run(t *testing.T, commands string) string {
	t.Helper()
	term.start(t, commands+"\necho '<done>'")
	match := term.await(t, `(?s)^(.*?)<done>\n`)
	term.seen += len(match[0])
	return match[1]
}

// await waits until the output since the last finished command matches, and returns the submatches.
func (term *terminal) await(t *testing.T, pattern string) []string {
	t.Helper()
	return term.awaitFrom(t, term.seen, pattern)
}

func (term *terminal) awaitFrom(t *testing.T, offset int, pattern string) []string {
	t.Helper()
	re, deadline := regexp.MustCompile(pattern), time.After(timeout)
	for {
		if match := re.FindStringSubmatch(read(t, term.output)[offset:]); match != nil {
			return match
		}
		select {
		case <-time.After(poll):
		case <-term.exited:
			t.Fatalf("a command failed before printing %q:\n%s", pattern, read(t, term.output))
		case <-deadline:
			t.Fatalf("timed out waiting for %q:\n%s", pattern, read(t, term.output))
		}
	}
}

// interrupt presses Ctrl-C and waits for the terminal's command to exit.
func (term *terminal) interrupt(t *testing.T) {
	t.Helper()
	require.NoError(t, syscall.Kill(-term.cmd.Process.Pid, syscall.SIGINT))
	select {
	case <-term.exited:
	case <-time.After(timeout):
		t.Fatalf("Ctrl-C did not stop the command:\n%s", read(t, term.output))
	}
}
