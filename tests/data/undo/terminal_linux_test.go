package undo

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// onTerminal runs a command on a terminal, and returns what that showed. If the command asks a question, it
// gets the result of answer.
func (s store) onTerminal(code int, answer func() string, args ...string) string {
	t := s.t
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer screen.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	cmd := s.command(args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	require.NoError(t, cmd.Start())
	defer cmd.Process.Kill()
	defer time.AfterFunc(timeout, func() { cmd.Process.Kill() }).Stop()
	require.NoError(t, terminal.Close())
	var shown strings.Builder
	for err == nil { // EIO once the process has exited
		if _, err = io.CopyN(&shown, screen, 1); err == nil && strings.HasSuffix(shown.String(), "[y/N] ") {
			_, err = fmt.Fprintln(screen, answer())
		}
	}
	require.Equal(t, code, launch.ExitCode(cmd.Wait()), shown.String())
	return shown.String()
}

func TestWritesAndACompactionWhileTheUndoAsks(t *testing.T) {
	t.Parallel()
	s := standalone(t)
	s.fill("/app/", 600, 10_000) // the plan does not fit in memory
	since, want := fmt.Sprint("--since=", s.revision()), s.contents()
	s.deletePrefix("/app/")
	last := s.do(clientv3.OpPut("/app/0500", "before"), clientv3.OpPut("/app/extra", "before"))
	require.Contains(t, s.onTerminal(differs, nil, "diff", "/app/extra", since), "\x1b[32m+before\x1b[0m")
	require.Contains(t, s.onTerminal(failed, func() string { return "" }, "undo", "--prefix=/app/", since), "not confirmed")
	require.Equal(t, last, s.revision())

	shown := s.onTerminal(skipped, func() string {
		for _, key := range []string{"/app/0200", "/app/0500", "/app/extra"} {
			want[key] = "during"
			s.compact(s.put(key, "during"))
		}
		return "y"
	}, "undo", "--prefix=/app/", since)
	require.Equal(t, 3, strings.Count(shown, "(a client wrote it during the undo)"), shown)
	require.Contains(t, shown, "writing [====================] 100% 601/601 keys")
	require.Contains(t, shown, "Changed 598 keys in revisions")
	require.Equal(t, want, s.contents())
}

func TestWritesWhileAMoveAsks(t *testing.T) {
	t.Parallel()
	s := standalone(t)
	s.fill("/old/", 4, 1)
	shown := s.onTerminal(skipped, func() string {
		s.do(clientv3.OpPut("/old/0000", "during"), clientv3.OpPut("/new/0001", "during"))
		s.do(clientv3.OpDelete("/old/0002"))
		return "y"
	}, "move", "/old/", "/new/")
	require.Equal(t, 3, strings.Count(shown, "(a client wrote it during the move)"), shown)
	want := map[string]string{"/old/0000": "during", "/old/0001": "1", "/new/0001": "during", "/new/0003": "3"}
	require.Equal(t, want, s.contents())

	s.onTerminal(failed, func() string {
		s.put("/old/0001", "1")
		return "y"
	}, "move", "/old/", "/new/", "--delete-extra")
	require.Equal(t, want, s.contents(), "such a move is never made in part")
}

func TestAKeyThatIsCreatedDuringTheQuestionIsReported(t *testing.T) {
	t.Parallel()
	s := standalone(t)
	create := func(key string) func() string {
		return func() string {
			s.put(key, "during")
			return "y"
		}
	}
	s.put("/old/a", "1")
	s.onTerminal(failed, create("/old/b"), "move", "/old/", "/new/", "--delete-extra")
	require.Empty(t, s.under("/new/"), "a second run would have deleted /new/a")
	require.Contains(t, s.onTerminal(skipped, create("/old/c"), "move", "/old/", "/new/"), "skip     /old/c (a client")
	require.Equal(t, map[string]string{"c": "during"}, s.under("/old/"))

	moved := fmt.Sprint(s.revision())
	s.onTerminal(skipped, create("/old/a"), "undo", moved)
	require.Equal(t, map[string]string{"a": "1"}, s.under("/new/"), "it has the only copy of that value")

	file := s.file("/new/x: 1")
	s.onTerminal(success, create("/new/x"), "import", file, "--only-missing")
	require.Contains(t, s.onTerminal(skipped, create("/new/y"), "import", file, "--prefix=/new/", "--delete-extra"),
		"skip     /new/y (a client")
}

func TestAChangeToAKeyThatNeededNoWriteIsReported(t *testing.T) {
	t.Parallel()
	s := standalone(t)
	s.fill("/from/", 20, 1)
	file := s.file(s.stdout(success, "export", "--prefix=/from/", "--strip-prefix"))
	s.fill("/e/", 20, 1)
	since := fmt.Sprint("--since=", s.revision())
	for _, args := range [][]string{
		{"import", file, "--add-prefix=/e/", "--delete-extra"},
		{"import", file, "--add-prefix=/e/"},
		{"import", file, "--add-prefix=/e/", "--only-missing"},
		{"copy", "/from/", "/e/"},
		{"undo", "--prefix=/e/", since},
	} {
		s.fill("/e/", 20, 1)
		s.deletePrefix("/e/0000")
		shown := s.onTerminal(skipped, func() string {
			s.do(clientv3.OpDelete("/e/0001"), clientv3.OpPut("/e/0002", "during"), clientv3.OpPut("/e/0003", "3"))
			return "y"
		}, args...)
		require.Contains(t, shown, "skip     /e/0001 (a client")
		require.Equal(t, !slices.Contains(args, "--only-missing"), strings.Contains(shown, "/e/0002"), shown)
		require.NotContains(t, shown, "/e/0003", "it still has the wanted value")
		require.Equal(t, "0", s.under("/e/")["0000"])
	}
}
