package operator

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// onTerminal starts holdfast on a new pseudo-terminal, and returns the terminal's keyboard.
func onTerminal(t *testing.T, args ...string) (*launch.Process, *os.File) {
	t.Helper()
	cmd := exec.Command(framework.Program(t, "holdfast"), args...)
	cmd.Dir = t.TempDir()
	return startOnTerminal(t, cmd)
}

// startOnTerminal is onTerminal for any command.
func startOnTerminal(t *testing.T, cmd *exec.Cmd) (*launch.Process, *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { keyboard.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer terminal.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	return launch.StartReading(t, cmd, timeout, keyboard), keyboard
}

func TestTerminal(t *testing.T) {
	t.Parallel()
	flags, client := member(t, "m1")
	console := localURL(freePorts(t).Admin)
	server, _ := onTerminal(t, append(flags, "--listen-console-urls", console)...)
	server.Await(t, "INFO  ready to serve client requests")
	require.Contains(t, server.Output(), "serving the web console  urls="+console)
	require.NotRegexp(t, `"level"|campaign|settings=|became leader`, server.Output())

	for _, key := range []string{"q", "\x03"} {
		top, keyboard := onTerminal(t, "top", "--endpoints", client)
		top.Await(t, "(total)")
		_, err := keyboard.WriteString(key)
		require.NoError(t, err)
		require.Zero(t, top.ExitCode(t))
		mode, err := unix.IoctlGetTermios(int(keyboard.Fd()), unix.TCGETS)
		require.NoError(t, err)
		require.NotZero(t, mode.Lflag&unix.ECHO, "the terminal's mode is restored")
	}

	server.Kill()
	server, _ = onTerminal(t, append(flags, "--log-format=json")...)
	server.Await(t, `"msg":"the web console is off`)
}

func TestThePasswordPromptHidesItsInput(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	harness.EnableAuth(t, c.Client(t), "secret")
	for _, command := range [][]string{{"history"}, {"ctl", "defrag"}} {
		//nolint:gocritic // the spaces are typed on purpose
		for keys, code := range map[string]int{"secret\n": 0, " secret \n": 0, "\x03": 1} {
			program, keyboard := onTerminal(t, append(command, "--user", "root", "--endpoints", c.Endpoints()[0])...)
			echoes := func() bool {
				mode, err := unix.IoctlGetTermios(int(keyboard.Fd()), unix.TCGETS)
				return err == nil && mode.Lflag&unix.ECHO != 0
			}
			program.Await(t, "Password: ")
			require.Eventually(t, func() bool { return !echoes() }, timeout, time.Millisecond)
			_, err := keyboard.WriteString(keys)
			require.NoError(t, err)
			require.Equal(t, code, program.ExitCode(t), program.Output())
			require.NotContains(t, program.Output(), "secret")
			require.True(t, echoes(), "the terminal's mode is restored")
		}
	}
}
