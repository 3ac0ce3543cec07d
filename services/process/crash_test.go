package process

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

const endingVariable = "HOLDFAST_TEST_ENDING"

func recurse() error { return errors.Join(recurse()) } //nolint:staticcheck // it must overflow the stack

// endings are the ways in which a child process can end.
var endings = map[string]func() error{
	"panic":             func() error { panic("in main") },
	"panic elsewhere":   func() error { go panic("in another goroutine"); select {} },
	"nil pointer":       func() error { var missing *error; return *missing },
	"fatal error":       func() error { new(sync.Mutex).Unlock(); return nil },
	"stack overflow":    func() error { debug.SetMaxStack(1 << 20); return recurse() },
	"SIGSEGV":           func() error { _ = syscall.Kill(os.Getpid(), syscall.SIGSEGV); select {} },
	"success":           func() error { return nil },
	"bad configuration": func() error { return failure.New(failure.Config, "text") },
	"failed disk":       func() error { return failure.New(failure.Storage, "text") },
	"removal":           func() error { return failure.New(failure.Removed, "text") },
}

// runEnding runs an ending in a child process that may write a core file, and returns the child's status and output.
func runEnding(t *testing.T, ending string, environment ...string) (syscall.WaitStatus, string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -c "$(ulimit -H -c)" && exec "$0"`, os.Args[0])
	cmd.Dir, cmd.Env = t.TempDir(), append([]string{endingVariable + "=" + ending}, environment...)
	output, _ := cmd.CombinedOutput() // the status is the result
	return cmd.ProcessState.Sys().(syscall.WaitStatus), string(output)
}

func TestMain(m *testing.M) {
	ending := endings[os.Getenv(endingVariable)]
	switch {
	case ending == nil:
		os.Exit(m.Run())
	case os.Getenv("EMBEDDED") == "":
		Exec("child", 0, func(context.Context, config.Source, io.Writer, io.Writer) error { return ending() })
	default:
		program := testProgram(func(context.Context, *Process) error { return ending() })
		program.Embedded = true
		_ = program.Main(context.Background(), config.Source{}, io.Discard, io.Discard)
	}
}

func testProgram(run func(context.Context, *Process) error) Program {
	flags := Flags{
		Name: new(string), OTLPEndpoint: new(string), Profiles: new(bool), MetricsURLs: config.NewURLs(config.Listen), LogLevel: config.NewLogLevel(),
	}
	return Program{Name: "test", Flags: flags, Declare: flags.Declare, Finish: func(config.Outcome) error { return nil }, Run: run}
}

func TestCrashEndsBySignalWithoutACore(t *testing.T) {
	for _, ending := range []string{"panic", "panic elsewhere", "nil pointer", "fatal error", "stack overflow", "SIGSEGV"} {
		for _, traceback := range []string{"", "none"} {
			status, output := runEnding(t, ending, "GOTRACEBACK="+traceback)
			require.Equal(t, syscall.SIGABRT, status.Signal(), "%s: exit code %d", ending, status.ExitStatus())
			require.False(t, status.CoreDump(), ending)
			require.Contains(t, output, "goroutine ", ending)
		}
	}
}

func TestErrorsKeepTheirExitCodes(t *testing.T) {
	for code, ending := range []string{"success", "bad configuration", "failed disk", "removal"} {
		status, output := runEnding(t, ending)
		require.Equal(t, code, status.ExitStatus(), output)
	}
}

func TestEmbeddedProgramLeavesCrashesToItsHost(t *testing.T) {
	status, output := runEnding(t, "panic", "EMBEDDED=1")
	require.Contains(t, output, "panic: in main")
	require.Equal(t, 2, status.ExitStatus(), "Go's default")
}
