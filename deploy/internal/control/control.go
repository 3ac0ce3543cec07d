// Package control is the Unix socket over which a command reaches a running local cluster.
//
// A request is one line. The response is one line that begins with "ok " or "error ". Only one cluster can
// serve a socket, and a stale socket left by a killed cluster is replaced. The path must be short enough
// for a Unix socket (about 100 bytes). On Linux, one that starts with @ names an abstract socket.
package control

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// requestWait is the timeout for reading a request.
const requestWait = 5 * time.Second

// ErrNoCluster means that nothing serves the socket.
var ErrNoCluster = errors.New("no cluster is running in this data directory (start one with `make cluster`)")

// Handler returns the response to a request that has arrived on conn.
type Handler func(ctx context.Context, conn net.Conn, request string) (string, error)

// Listen binds the socket at path. It returns an error if another cluster is serving it.
func Listen(ctx context.Context, path string) (net.Listener, error) {
	if conn, err := host.Current().Dial(ctx, "unix", path); err == nil {
		_ = conn.Close()
		return nil, fmt.Errorf("a cluster is already running in this data directory (%s is in use): "+
			"stop it, or choose another --data-dir", path)
	}
	_ = os.Remove(path) // a stale socket that stays makes Listen fail
	return host.Current().Listen(&net.ListenConfig{}, ctx, "unix", path)
}

// Serve handles requests until ctx is done. It then closes the listener and waits for the pending
// calls to handle, which are canceled with ctx.
func Serve(ctx context.Context, l net.Listener, handle Handler) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var wg sync.WaitGroup
	defer wg.Wait()
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		wg.Go(func() { answer(ctx, conn, handle) })
	}
}

func answer(ctx context.Context, conn net.Conn, handle Handler) {
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(requestWait))
	line, err := bufio.NewReader(conn).ReadSlice('\n')
	if err != nil {
		return
	}
	text, err := handle(ctx, conn, strings.TrimSpace(string(line)))
	if err != nil {
		_, _ = fmt.Fprintf(conn, "error %s\n", strings.ReplaceAll(err.Error(), "\n", "; "))
		return
	}
	_, _ = fmt.Fprintf(conn, "ok %s\n", text)
}

// Ask sends a request to the cluster at the socket path, and returns its response.
func Ask(ctx context.Context, path, request string) (string, error) {
	conn, err := host.Current().Dial(ctx, "unix", path)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoCluster, err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = fmt.Fprintln(conn, request) // if that fails, so does the read
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("no response from the cluster: %w", err)
	}
	line = strings.TrimSpace(line)
	if reply, ok := strings.CutPrefix(line, "ok "); ok {
		return reply, nil
	}
	return "", errors.New(strings.TrimPrefix(line, "error "))
}
