// Command cluster runs Holdfast on one machine, for evaluation and tests.
//
//	cluster                runs the split system as local processes until SIGINT or SIGTERM
//	cluster start NAME     restarts an exited process of a running cluster
//	cluster standalone     runs bin/holdfast and prints example commands
//
// It implements `make cluster`, `make cluster-start P=NAME` and `make run`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second Ctrl-C kills this process; Linux then kills its children
	restore := takeTerminal()
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	restore()
	stop()
	os.Exit(exitCode(err, os.Stderr))
}

// run dispatches to a subcommand.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	command := ""
	if len(args) > 0 && args[0] != "" && args[0][0] != '-' {
		command, args = args[0], args[1:]
	}
	switch command {
	case "":
		return runSplit(ctx, args, stdout, stderr)
	case "start":
		return runStart(ctx, args, stdout, stderr)
	case "standalone":
		return runStandalone(ctx, args, stdout, stderr)
	default:
		return fmt.Errorf("unknown command %q: use `cluster`, `cluster start NAME` or `cluster standalone`", command)
	}
}

// childError is the exit code of a child process that has already printed its own error.
type childError int

func (e childError) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// exitCode prints err, unless a child already has, and returns the exit code. A clean shutdown
// after a signal returns 0.
func exitCode(err error, stderr io.Writer) int {
	child, fromChild := errors.AsType[childError](err)
	switch {
	case err == nil, errors.Is(err, flag.ErrHelp):
		return 0
	case fromChild:
		return int(child)
	default:
		_, _ = fmt.Fprintf(stderr, "cluster: %v\n", err)
		return 1
	}
}
