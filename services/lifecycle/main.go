package lifecycle

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
)

// Main calls run with a context that is canceled by SIGINT or SIGTERM, prints any error as one line
// on stderr, and returns the exit code (see failure.ExitCode). A second signal kills the process
// immediately. Typical use:
//
//	func main() { os.Exit(lifecycle.Main("proxy", os.Stderr, run)) }
func Main(name string, stderr io.Writer, run func(ctx context.Context) error) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Restore default signal handling after the first signal, so that a second one kills the
	// process.
	context.AfterFunc(ctx, stop)
	err := run(ctx)
	if err != nil && err.Error() != "" { // an error without text only sets the exit code
		fmt.Fprintf(stderr, "%s: %s\n", name, config.Redact(oneLine(strings.TrimPrefix(err.Error(), name+": "))))
	}
	return failure.ExitCode(err)
}

// StartError returns the error of a startup step, or nil if ctx has ended, because the step then
// failed due to the shutdown.
func StartError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // shutdown during startup is not a failure
	}
	return err
}

// oneLine joins the lines of an error message. Joined errors span several lines, and log collectors
// expect one.
func oneLine(text string) string {
	return strings.ReplaceAll(strings.TrimSpace(text), "\n", "; ")
}
