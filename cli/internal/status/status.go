// Package status implements `holdfast status`, which prints the verdict on a cluster and its
// processes. It talks only to client ports.
package status

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/internal/escape"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/process"
)

const usage = `Usage: holdfast status [flags]

Says what clients experience, how many more voters may fail and what will cause
trouble later, and lists every process with its role, version, lag and health.
Exits with 1 if a process is down, writes are refused, no watch-hub or
lease-service runs, no endpoint answers, or the endpoints belong to different
clusters or generations.

`

// defaultTimeout allows for a login and a survey among far members. The endpoint limits its own wait for each member.
const defaultTimeout = 30 * time.Second

// Command returns the status subcommand.
func Command() process.Command {
	return process.Command{
		Use: "status", Summary: "List the members and service instances of a cluster with their health.",
		Flags: func(f *pflag.FlagSet) { declare(f) },
		Run: func(ctx context.Context, src config.Source, stdout, _ io.Writer) error {
			return Run(ctx, src.Args, stdout, src.Env...)
		},
	}
}

func declare(f *pflag.FlagSet) (connection *connect.Flags, format *string, timeout *time.Duration, events, memory *bool) {
	return connect.Declare(f, "", "127.0.0.1:2379"),
		f.StringP("write-out", "w", "table", "Output format: table or json."),
		f.Duration("command-timeout", defaultTimeout, "Time to wait for a response."),
		f.Bool("events", false, "Also list recent events, such as processes that went down or came back, leader changes and alarms."),
		f.Bool("memory", false, "List who holds the memory budget of every process, not only of those that use a tenth of it or more.")
}

// Run runs the command with the arguments after "status". It prints the overview even if it returns
// an error because something is down.
func Run(ctx context.Context, args []string, stdout io.Writer, env ...string) error {
	flags := pflag.NewFlagSet("status", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	connection, format, timeout, events, memory := declare(flags)
	err := connect.Parse(ctx, flags, config.Source{Args: args, Env: env})
	screen := screenOf(stdout, env)
	screen.allMemory = *memory
	write := map[string]func(io.Writer, *statusv1.OverviewResponse) error{"table": screen.writeTable, "json": writeJSON}[*format]
	switch {
	case errors.Is(err, pflag.ErrHelp):
		_, err := io.WriteString(stdout, usage+flags.FlagUsages())
		return err
	case err != nil:
		return badInput("%v", err)
	case flags.NArg() > 0:
		return badInput("status takes no arguments; name endpoints with --endpoints")
	case write == nil:
		return badInput("--write-out is %q: must be table or json", *format)
	case len(connection.Endpoints) == 0:
		return badInput("--endpoints is empty")
	case *timeout <= 0:
		return badInput("--command-timeout is %v: must be positive", *timeout)
	}
	via, err := connection.Dialer(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	overview, err := survey(ctx, via, connection.Endpoints)
	if err != nil {
		return err
	}
	if !*events {
		overview.Events = nil
	}
	if err := write(stdout, overview); err != nil {
		return err
	}
	if err = failures(overview.GetVerdict()); err != nil && *format == "table" && sharedWithErrors(stdout) {
		return reported{err}
	}
	return err
}

// reported is a failure that the table has shown. It has no text, so it only sets the exit code.
type reported struct{ cause error }

func (reported) Error() string   { return "" }
func (r reported) Unwrap() error { return r.cause }

// sharedWithErrors reports whether the reader of w also sees the standard error, as on a terminal.
func sharedWithErrors(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	out, outErr := file.Stat()
	errs, errsErr := os.Stderr.Stat()
	return outErr == nil && errsErr == nil && os.SameFile(out, errs)
}

func badInput(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...)+" (see --help)")
}

// failures returns an error with the failures that the verdict lists, if there are any.
func failures(verdict *statusv1.Verdict) error {
	var texts []string
	for _, f := range verdict.GetFindings() {
		if f.GetSeverity() == statusv1.Severity_SEVERITY_FAILED {
			texts = append(texts, escape.Line(f.GetText()))
		}
	}
	if texts == nil {
		return nil
	}
	return failure.New(failure.Unavailable, strings.Join(texts, "; "))
}
