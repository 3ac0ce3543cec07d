package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const dirPrefix = "holdfast-dev-"

// run starts a cluster. It then becomes the command, or waits for a signal if there is none.
func (o *options) run(ctx context.Context) (err error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed output must not end the cluster
	signals := make(chan os.Signal, 1)
	out := os.Stdout
	if !o.ForCommand {
		notify(signals)
	} else {
		out = os.Stderr
		signal.Reset(syscall.SIGINT, syscall.SIGTERM) // they end this process as they would end the command
		signal.Notify(signals, syscall.SIGQUIT)       // Go would print its goroutines
	}
	if ctx.Err() != nil {
		return o.interrupted(os.Interrupt)
	}

	dir, err := makeDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	o.PID, o.Dir, o.Program = os.Getpid(), dir, program()
	guard, err := startGuard(o.order, out)
	if err != nil {
		return fmt.Errorf("start the process that runs the cluster: %w", err)
	}
	defer guard.stop()

	all, received, err := guard.next(signals)
	switch {
	case err != nil:
		return err
	case received != nil:
		return o.interrupted(received)
	case o.ForCommand:
		fmt.Fprint(out, all.addresses(dir)+o.notesForCommand())
		return become(o.command, o.commandEnv(all))
	}
	fmt.Fprint(out, all.addresses(dir)+o.notesForUser(all))
	_, _, err = guard.next(signals)
	return err
}

// notify relays the signals that end a program. SIGHUP stays ignored under nohup.
func notify(signals chan<- os.Signal) {
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
}

// interrupted returns the result of a run that a signal has ended before the cluster was ready. A
// command that never ran must not appear to have succeeded.
func (o *options) interrupted(s os.Signal) error {
	if !o.ForCommand {
		return nil
	}
	number, _ := s.(syscall.Signal) // the only kind on Unix
	return command.ExitError{Code: codeSignalBase + int(number)}
}

// makeDir creates the temporary directory and returns its absolute path.
func makeDir() (string, error) {
	dir, err := os.MkdirTemp(host.TempDir(), dirPrefix)
	if err != nil {
		return "", fmt.Errorf("cannot create the data directory; set TMPDIR to a writable directory: %w", err)
	}
	return filepath.Abs(dir)
}
