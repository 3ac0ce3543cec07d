package grpcserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// listen binds each address and wraps its listener with bound. On error it closes all of them.
func (f *Files) listen(ctx context.Context, addresses []string, bound func(net.Listener) net.Listener) ([]net.Listener, error) {
	var listeners []net.Listener
	for _, address := range addresses {
		l, err := f.bind(ctx, address)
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

const unixScheme = "unix://"

func (f *Files) bind(ctx context.Context, address string) (net.Listener, error) {
	path, isUnix := strings.CutPrefix(address, unixScheme)
	if !isUnix {
		var config net.ListenConfig
		if f.ReusePort {
			config.Control = reusePort
		}
		return host.Current().Listen(&config, ctx, "tcp", address)
	}
	removeStaleSocket(ctx, path)
	return host.Current().Listen(&net.ListenConfig{}, ctx, "unix", path)
}

func reusePort(_, _ string, conn syscall.RawConn) error {
	var err error
	control := conn.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	return errors.Join(control, err)
}

// removeStaleSocket removes the socket file of a process that was killed. It leaves other files and
// sockets in use, so that binding fails.
func removeStaleSocket(ctx context.Context, path string) {
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != fs.ModeSocket {
		return
	}
	conn, err := host.Current().Dial(ctx, "unix", path)
	if err == nil {
		_ = conn.Close()
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		_ = os.Remove(path)
	}
}

func listenError(address string, err error) error {
	text := fmt.Sprintf("cannot listen on %s", address)
	switch {
	case strings.HasPrefix(address, unixScheme): // the remedies below are for ports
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
