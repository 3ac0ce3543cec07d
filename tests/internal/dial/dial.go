// Package dial connects the clients of a test, on the real machine or in a simulated world.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// Option makes a gRPC or etcd client dial from the caller's host.
func Option() grpc.DialOption {
	if world.Current() == nil {
		return grpc.EmptyDialOption{} // gRPC's own dialer also knows Unix sockets
	}
	from := host.Current()
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return from.Dial(ctx, "tcp", address) })
}

// Target returns the target for grpc.NewClient. In a simulated world, it leaves the lookup of a name to the dialer.
func Target(hostPort string) string {
	if world.Current() == nil {
		return hostPort
	}
	return "passthrough:///" + hostPort
}

// Transport returns an HTTP transport that dials from the caller's host. config may be nil.
func Transport(config *tls.Config) *http.Transport {
	return &http.Transport{TLSClientConfig: config, DialContext: host.Current().Dial}
}

// TLS connects from the caller's host and completes the handshake. Like tls.Dial, it expects the host of the
// address in the server's certificate, unless config has a ServerName.
func TLS(ctx context.Context, hostPort string, config *tls.Config) (*tls.Conn, error) {
	name, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	plain, err := host.Current().Dial(ctx, "tcp", hostPort)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName = cmp.Or(config.ServerName, name)
	conn := tls.Client(plain, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}
