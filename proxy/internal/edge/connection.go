package edge

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// connection is the proxy's state for one client connection.
type connection struct {
	credentials.CommonAuthInfo
	inner   credentials.AuthInfo
	highest atomic.Int64
}

// AuthType returns the auth type of the wrapped credentials.
func (c *connection) AuthType() string {
	if c.inner == nil {
		return "insecure"
	}
	return c.inner.AuthType()
}

// seen returns the highest revision sent on this connection.
func (c *connection) seen() int64 { return c.highest.Load() }

func (c *connection) saw(revision int64) {
	for {
		old := c.highest.Load()
		if revision <= old || c.highest.CompareAndSwap(old, revision) {
			return
		}
	}
}

// raise records revision as sent and returns the highest revision sent on this connection.
func (c *connection) raise(revision int64) int64 {
	c.saw(revision)
	return c.seen()
}

// raiseOf returns the raise method of a call's connection. For a call without a connection it
// returns the identity function.
func raiseOf(ctx context.Context) func(revision int64) int64 {
	if conn := connectionOf(ctx); conn != nil {
		return conn.raise
	}
	return func(revision int64) int64 { return revision }
}

// connectionOf returns the connection of a call, or nil if the call did not arrive over one.
func connectionOf(ctx context.Context) *connection {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	c, _ := p.AuthInfo.(*connection)
	return c
}

// Connections wraps server credentials to attach state to each connection. The handshake result is
// the only value that gRPC passes from a connection to its calls, and it has no per-call cost.
func Connections(inner credentials.TransportCredentials) credentials.TransportCredentials {
	return connections{inner}
}

type connections struct {
	credentials.TransportCredentials
}

// ServerHandshake adds the connection state to the handshake result.
func (c connections) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	remembered := &connection{inner: info}
	if common, ok := info.(interface {
		GetCommonAuthInfo() credentials.CommonAuthInfo
	}); ok {
		remembered.CommonAuthInfo = common.GetCommonAuthInfo()
	}
	return conn, remembered, nil
}

// Clone copies the credentials.
func (c connections) Clone() credentials.TransportCredentials {
	return connections{c.TransportCredentials.Clone()}
}
