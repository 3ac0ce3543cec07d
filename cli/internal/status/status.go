// Package status implements `holdfast status`, which prints the verdict on a cluster and its
// processes. It talks only to client ports.
package status

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const details = `Says what clients experience, how many more voters may fail and what will cause
trouble later, and lists every process with its role, version, lag and health.
Exits with 1 if a finding is "failed" or no endpoint answers. With --can-stop or
--wait, it exits with 0 only if their condition holds.`

// defaultTimeout allows for a login and a survey among far members. The endpoint limits its own wait for each member.
const defaultTimeout = 30 * time.Second

// Command returns the status subcommand.
func Command() command.Command {
	return connect.Command(declare, command.Command{
		Name: "status", Details: details, NoArguments: "takes no arguments; name endpoints with --endpoints",
		Summary: "List the members and service instances of a cluster with their health.",
	})
}

type options struct {
	connection     *connect.Flags
	format         string
	canStop        string
	timeout, wait  time.Duration
	events, memory bool
}

func declare(f *pflag.FlagSet) connect.Action {
	o := &options{connection: connect.Declare(f, "", "127.0.0.1:2379")}
	f.StringVarP(&o.format, "write-out", "w", "table", "Output format: table or json.")
	f.DurationVar(&o.timeout, "command-timeout", defaultTimeout, "Time to wait for a response.")
	f.BoolVar(&o.events, "events", false,
		"Also list recent events, such as processes that went down or came back, leader changes and alarms.")
	f.BoolVar(&o.memory, "memory", false,
		"List who holds the memory budget of every process, not only of those that use a tenth of it or more.")
	f.StringVar(&o.canStop, "can-stop", "",
		"Succeed only if writes continue without the process of this `name`, ID or address, and all others are ready.")
	f.DurationVar(&o.wait, "wait", 0,
		"Wait this long for --can-stop to succeed, or else for a healthy cluster in which every endpoint answers.")
	command.Mark(f, command.Harmless, "events", "memory")
	return func(ctx context.Context, c connect.Console) error {
		switch { // a script's unset variable must not turn the gate off
		case f.Changed("can-stop") && o.canStop == "":
			return command.BadInput("--can-stop is empty: name a process")
		case f.Changed("wait") && o.wait <= 0:
			return command.BadInput("--wait is %v: must be positive", o.wait)
		}
		return o.run(ctx, c)
	}
}

// run prints the overview even if it returns an error because something is down.
func (o *options) run(ctx context.Context, c connect.Console) error {
	screen := screen{colour: c.Colour, allMemory: o.memory}
	if file, ok := c.Stdout.(interface{ Fd() uintptr }); ok {
		screen.width, _, _ = term.GetSize(int(file.Fd())) // 0 if it is unknown, or the output is not a terminal
	}
	write := screen.writeTable
	switch {
	case o.format != "table" && o.format != "json":
		return command.BadInput("--write-out is %q: must be table or json", o.format)
	case len(o.connection.Endpoints) == 0:
		return command.BadInput("--endpoints is empty")
	case o.timeout <= 0:
		return command.BadInput("--command-timeout is %v: must be positive", o.timeout)
	case o.format == "json":
		write = writeJSON
	}
	via, err := o.connection.Dialer(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	result := o.await(ctx, via, c.Logger)
	if result.overview == nil {
		return result.err
	}
	if !o.events {
		result.overview.Events = nil
	}
	if err := write(c.Stdout, result.overview); err != nil {
		return err
	}
	if result.err != nil && o.format == "table" && sharedWithErrors(c.Stdout) {
		return command.ExitError{Code: failure.ExitCode(result.err)} // the table has shown the failure
	}
	return result.err
}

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

// failures returns an error with the failures that the verdict lists, if there are any.
func failures(verdict *statusv1.Verdict) error {
	texts := findingsFrom(verdict, statusv1.Severity_SEVERITY_FAILED)
	if texts == nil {
		return nil
	}
	return failure.New(failure.Unavailable, logging.EscapeLine(strings.Join(texts, "; ")))
}

// findingsFrom returns the texts of the findings that have at least the severity.
func findingsFrom(verdict *statusv1.Verdict, least statusv1.Severity) (texts []string) {
	for _, f := range verdict.GetFindings() {
		if f.GetSeverity() >= least {
			texts = append(texts, f.GetText())
		}
	}
	return texts
}
