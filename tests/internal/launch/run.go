package launch

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// Run is cmd.Run, and kills the program when ctx ends. In a simulated world, the program runs there if it
// can. Any other runs on the real machine while simulated time stands still, so it can work only on files.
func Run(ctx context.Context, cmd *exec.Cmd) error {
	start := startReal
	if w := world.Current(); w != nil && w.Runs(cmd.Path) {
		start = w.Launch
	}
	child, err := start(cmd)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = child.Signal(syscall.SIGKILL) })()
	return child.Wait()
}

// Output runs a program as Run does, and returns its standard output.
func Output(ctx context.Context, program string, args ...string) (string, error) {
	var output strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout = &output
	err := Run(ctx, cmd)
	return output.String(), err
}

// CombinedOutput is like Output, and includes the standard error.
func CombinedOutput(ctx context.Context, program string, args ...string) (string, error) {
	var output strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &output, &output
	err := Run(ctx, cmd)
	return output.String(), err
}

// ExitCode returns the exit code for a result of Run. It returns -1 if the program did not start or a signal ended it.
func ExitCode(err error) int {
	if exit, ok := errors.AsType[interface {
		error
		ExitCode() int
	}](err); ok {
		return exit.ExitCode()
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return -1
	}
	return 0
}

func startReal(cmd *exec.Cmd) (runner.Child, error) { return runner.System{}.Launch(cmd) }
