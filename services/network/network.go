// Package network is the one place where a Holdfast process listens, serves gRPC and dials other
// processes. A rule for every connection, such as transport security, belongs here.
package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/grpcclient"
	"github.com/holdfastdb/holdfast/services/grpcserver"
)

// Network holds the listeners of one process and the limit on their connections. Serve and Dial
// also work on a nil Network, with the defaults. Listen, ListenPeers and Close must not be called
// concurrently.
type Network struct {
	files     *grpcserver.Files
	listeners []net.Listener
}

// New returns the network of a process.
func New(logger *slog.Logger) *Network { return &Network{files: grpcserver.NewFiles(logger)} }

// Listen binds URLs for clients and monitoring. The error is of kind failure.Config.
func (n *Network) Listen(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	return n.keep(n.files.Listen(ctx, urls.HostPorts()...))
}

// ListenPeers binds URLs for members and services, which have file descriptors reserved for them.
func (n *Network) ListenPeers(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	return n.keep(n.files.ListenPeers(ctx, urls.HostPorts()...))
}

func (n *Network) keep(listeners []net.Listener, err error) ([]net.Listener, error) {
	n.listeners = append(n.listeners, listeners...)
	return listeners, err
}

// Serve returns a server for gRPC and HTTP on the listeners. It accepts connections once its Part runs.
func (n *Network) Serve(cfg grpcserver.Config, listeners ...net.Listener) *grpcserver.Server {
	return grpcserver.New(cfg, listeners...)
}

// Dial returns a connection to one process that has the given endpoints, each a URL or a plain
// host:port. It connects in the background; the only error is an endpoint that cannot be used.
func (n *Network) Dial(cfg grpcclient.Config, endpoints ...string) (*grpc.ClientConn, error) {
	addresses := make([]string, len(endpoints))
	for i, endpoint := range endpoints {
		address := strings.TrimPrefix(endpoint, "http://")
		if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "://") {
			return nil, fmt.Errorf("cannot connect to %q: the endpoint must be http://host:port", endpoint)
		}
		addresses[i] = address
	}
	return grpcclient.Dial(cfg, addresses...)
}

// Close closes the listeners that no server has closed, as after a failed start.
func (n *Network) Close() error {
	var errs []error
	for _, l := range n.listeners {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
