package grpcclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// socketKey is the attribute of a resolver.Address that holds its config.Socket.
type socketKey struct{}

// resolve returns the gRPC address of an endpoint.
func (c Config) resolve(endpoint string) (resolver.Address, error) {
	socket, err := config.ParseSocket(endpoint)
	switch {
	case err != nil && !strings.Contains(endpoint, "://"): // the caller's own dialer may need no port
		socket = config.Socket{Network: "tcp", Address: endpoint}
	case err != nil:
		return resolver.Address{}, fmt.Errorf("cannot connect: %w", err)
	case socket.TLS && c.TLS == nil:
		return resolver.Address{}, fmt.Errorf("cannot connect to %q: TLS is not configured", endpoint)
	}
	address := resolver.Address{Addr: socket.Address, ServerName: socket.Address, Attributes: attributes.New(socketKey{}, socket)}
	if socket.Network == "unix" {
		address.Addr, address.ServerName = "unix:"+socket.Address, "localhost"
	}
	return address, nil
}

// socketOf returns the socket of the address that gRPC is connecting to with ctx.
func socketOf(ctx context.Context) (config.Socket, error) {
	socket, ok := credentials.ClientHandshakeInfoFromContext(ctx).Attributes.Value(socketKey{}).(config.Socket)
	if !ok {
		return socket, errors.New("grpcclient: the address has no scheme")
	}
	return socket, nil
}

func (c Config) dialer() grpc.DialOption {
	from := cmp.Or(c.Host, host.Current())
	return grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		socket, err := socketOf(ctx)
		if err != nil {
			return nil, err
		}
		return from.DialWithin(ctx, c.Timing.Of(dialTimeout), socket.Network, socket.Address)
	})
}

// perAddress is a credentials.TransportCredentials that follows the scheme of each address, and
// verifies each server against the name of the address that was dialed.
type perAddress struct {
	credentials.TransportCredentials // for addresses without TLS
	client                           func(conn net.Conn, serverName string) *tls.Conn
}

func newCredentials(c Config) perAddress { return perAddress{insecure.NewCredentials(), c.TLS} }

// ClientHandshake runs the TLS handshake if the address asks for it.
func (p perAddress) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	socket, err := socketOf(ctx)
	switch {
	case err != nil:
		return nil, nil, err
	case !socket.TLS:
		return p.TransportCredentials.ClientHandshake(ctx, authority, &http2Only{Conn: raw})
	}
	conn := p.client(raw, socket.ServerName())
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = conn.NetConn().Close()
		if refusesHTTP2(err) {
			err = fmt.Errorf("%w: %w", err, errHTTP1)
		}
		return nil, nil, fmt.Errorf("TLS with %s: %w", socket.Address, err)
	}
	level := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	return &http2Only{Conn: conn}, credentials.TLSInfo{State: conn.ConnectionState(), CommonAuthInfo: level}, nil
}

// Clone returns p, which is immutable.
func (p perAddress) Clone() credentials.TransportCredentials { return p }
