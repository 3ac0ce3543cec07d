package dev

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"go.etcd.io/etcd/pkg/v3/netutil"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// runGuard is the guard process. It reads an order from its socket, and runs that cluster until the
// dev process exits or asks it to stop. It then deletes the data.
func runGuard(ctx context.Context, out io.Writer) error {
	if _, err := syscall.Getsockname(guardSocket); err != nil {
		return command.BadInput("only holdfast dev itself runs %s", guardCommand)
	}
	syscall.CloseOnExec(guardSocket)
	socket := os.NewFile(guardSocket, "guard socket")
	var o order
	orders, reports := json.NewDecoder(socket), json.NewEncoder(socket)
	if err := orders.Decode(&o); err != nil {
		return nil // the dev process has been killed
	}

	// A command that handles a signal may still need the cluster, so no signal ends the guard.
	notify(make(chan os.Signal, 1))
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	go func() {
		awaitExit(o.PID)
		cancel()
	}()
	go func() {
		// The end of the stream means nothing: it also comes when the dev process becomes the command.
		var stop bool
		if orders.Decode(&stop) == nil {
			cancel()
		}
	}()

	c := &cluster{
		order: o, out: out, warnings: warnings{out: out, seen: map[string]bool{}}, defaultHost: netutil.GetDefaultHost,
	}
	err := c.run(ctx, func() error { return reports.Encode(report{Members: c.members}) })
	if ctx.Err() != nil {
		err = nil
	}
	err = errors.Join(err, os.RemoveAll(o.Dir))
	if err == nil {
		return nil
	}
	if reports.Encode(report{Failure: &command.ExitError{Code: failure.ExitCode(err), Text: err.Error()}}) == nil {
		return nil // the dev process prints it
	}
	return err
}
