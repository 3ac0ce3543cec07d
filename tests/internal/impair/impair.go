// Package impair makes the caller's child processes slow from the outside, so that the same faults work on any
// program: slow syncs, a starved CPU and packet loss. It changes no setting of the machine. Syncs and
// packet loss need Linux 5.19.
package impair

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// launchCommand is the first argument with which Disk.Wrap runs the calling program again.
const launchCommand = "exec-with-slow-syncs"

// Main must be called at the start of a program that uses Disk.Wrap. It does not return in a wrapped process.
func Main() {
	if len(os.Args) > 3 && os.Args[1] == launchCommand {
		fmt.Fprintln(os.Stderr, "impair:", launch(os.Args[2], os.Args[3:]))
		os.Exit(1)
	}
}

// Starve lets a process run for only the given time in each period, until ctx is done.
func Starve(ctx context.Context, pid int, runs, period time.Duration) error {
	for began := time.Now(); ctx.Err() == nil; began = began.Add(period) {
		stopped := syscall.Kill(pid, syscall.SIGSTOP)
		_ = clock.Pause(ctx, time.Until(began.Add(period-runs)))
		if err := errors.Join(stopped, syscall.Kill(pid, syscall.SIGCONT)); err != nil {
			return fmt.Errorf("starve process %d: %w", pid, err)
		}
		_ = clock.Pause(ctx, time.Until(began.Add(period)))
	}
	return nil
}
