// Package control lets another command ask a running cluster to restart one of its processes, over
// a Unix socket in the cluster's data directory. The only request is `start NAME`.
package control

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/internal/control"
)

// Start restarts the named process and returns its pid once it is ready.
type Start func(ctx context.Context, name string) (pid int, err error)

// Listen binds the socket at path. It returns an error if another cluster is serving it.
func Listen(ctx context.Context, path string) (net.Listener, error) { return control.Listen(ctx, path) }

// Serve handles requests until ctx is done. It then closes the listener and waits for the pending
// calls to start, which are canceled with ctx.
func Serve(ctx context.Context, l net.Listener, start Start) {
	control.Serve(ctx, l, func(ctx context.Context, _ net.Conn, request string) (string, error) {
		name, ok := strings.CutPrefix(request, "start ")
		if !ok {
			return "", fmt.Errorf("unknown request %q", request)
		}
		pid, err := start(ctx, name)
		return fmt.Sprintf("%s pid %d", name, pid), err
	})
}

// Ask asks the cluster at the socket path to restart the named process. It returns the cluster's
// response once the process is ready.
func Ask(ctx context.Context, path, name string) (string, error) {
	return control.Ask(ctx, path, "start "+name)
}
