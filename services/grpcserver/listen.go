package grpcserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/holdfastdb/holdfast/services/failure"
)

// listen binds each address and wraps its listener with bound. On error it closes all of them.
func listen(ctx context.Context, addresses []string, bound func(net.Listener) net.Listener) ([]net.Listener, error) {
	var listeners []net.Listener
	var config net.ListenConfig
	for _, address := range addresses {
		l, err := config.Listen(ctx, "tcp", address)
		if err != nil {
			for _, l := range listeners {
				_ = l.Close()
			}
			return nil, listenError(address, err)
		}
		listeners = append(listeners, bound(l))
	}
	return listeners, nil
}

func listenError(address string, err error) error {
	text := fmt.Sprintf("cannot listen on %s", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		text += ": the port is in use; stop the process that has it or choose another URL"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		text += ": this machine has no such address; choose one of its own or 0.0.0.0"
	case errors.Is(err, syscall.EACCES):
		text += ": not permitted; choose a port above 1023"
	}
	return failure.Wrap(failure.Config, text, cause(err))
}

// cause strips a net.OpError, whose message would repeat the address.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
