package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// Main calls run with a context that is canceled by SIGINT or SIGTERM, prints any error as one line
// on stderr, and returns the exit code (see failure.ExitCode). A second signal kills the process
// immediately. A program that is not a server uses it in place of process.Exec:
//
//	func main() { os.Exit(command.Main("certs", os.Stderr, run)) }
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

// oneLine joins the lines of an error message. Joined errors span several lines, and log collectors
// expect one.
func oneLine(text string) string {
	return strings.ReplaceAll(strings.TrimSpace(text), "\n", "; ")
}
