// Package control lets another command ask a running cluster to restart one of its processes, over
// a Unix socket in the cluster's data directory.
//
// The only request is `start NAME`. The response is one line that begins with "ok " or "error ".
// Only one cluster can serve a socket, and a stale socket left by a killed cluster is replaced. The
// path must be short enough for a Unix socket (about 100 bytes).
package control

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

// requestWait is the timeout for reading a request.
const requestWait = 5 * time.Second

// Start restarts the named process and returns its pid once it is ready.
type Start func(ctx context.Context, name string) (pid int, err error)

// Listen binds the socket at path. It returns an error if another cluster is serving it.
func Listen(ctx context.Context, path string) (net.Listener, error) {
	var dialer net.Dialer
	if conn, err := dialer.DialContext(ctx, "unix", path); err == nil {
		_ = conn.Close()
		return nil, fmt.Errorf("a cluster is already running in this data directory (%s is in use): stop it, or choose another --data-dir", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the stale control socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on the control socket: %w", err)
	}
	return l, nil
}

// Serve handles requests until ctx is done. It then closes the listener and waits for the pending
// calls to start, which are canceled with ctx.
func Serve(ctx context.Context, l net.Listener, start Start) {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		wg.Go(func() { answer(ctx, conn, start) })
	}
}

func answer(ctx context.Context, conn net.Conn, start Start) {
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(requestWait))
	line, err := bufio.NewReaderSize(conn, 256).ReadSlice('\n')
	if err != nil {
		return
	}
	verb, name, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	if verb != "start" || name == "" {
		_, _ = fmt.Fprintf(conn, "error unknown request %q\n", line)
		return
	}
	pid, err := start(ctx, name)
	if err != nil {
		_, _ = fmt.Fprintf(conn, "error %s\n", strings.ReplaceAll(err.Error(), "\n", "; "))
		return
	}
	_, _ = fmt.Fprintf(conn, "ok %s pid %d\n", name, pid)
}

// Ask asks the cluster at the socket path to restart the named process. It returns the cluster's
// response once the process is ready.
func Ask(ctx context.Context, path, name string) (string, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return "", fmt.Errorf("no cluster is running in this data directory (start one with `make cluster`): %w", err)
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if _, err := fmt.Fprintf(conn, "start %s\n", name); err != nil {
		return "", fmt.Errorf("send the request to start %s: %w", name, err)
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("no response to the request to start %s: %w", name, err)
	}
	line = strings.TrimSpace(line)
	if reply, ok := strings.CutPrefix(line, "ok "); ok {
		return reply, nil
	}
	return "", errors.New(strings.TrimPrefix(line, "error "))
}
