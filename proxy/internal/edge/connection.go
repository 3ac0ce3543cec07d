package edge

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/services/access"
)

// connection is the proxy's state for one client connection. It poses as the connection's local address,
// which is how gRPC passes it to each call.
type connection struct {
	net.Addr
	highest highestRevision
	// group, if not nil, sees every revision that this connection sees.
	group *connection
	// commonName names the user of a client that has a verified certificate.
	commonName []byte
	// remote is the client's address, or empty if the connection is shared.
	remote string
	// unrecorded keeps the calls out of the load statistics.
	unrecorded bool
	// gated is set if the connection began before the proxy had joined its cluster.
	gated *startgate.Conn
	// movable is nil unless the connection is that of a gRPC client.
	movable *startgate.Conn
	// socket is nil if the connection is shared.
	socket net.Conn
	closed atomic.Bool
	sent   atomic.Int64
	// excuses counts the calls of Excuse that have not ended.
	excuses, excusedChecks atomic.Int64
}

// Sent implements budget.Connection.
func (c *connection) Sent(bytes int64) int64 { return c.sent.Add(bytes) }

// Drained implements budget.Connection.
func (c *connection) Drained() int64 {
	if c.excuses.Load() > 0 {
		return c.excusedChecks.Add(1)
	}
	return drained(c.socket)
}

// Excuse makes the connection of a call count as reading until end is called. It is for the JSON gateway, which applies
// its own rule to slow readers, and whose clients cannot read while they wait for its memory.
func Excuse(ctx context.Context) (end func()) {
	conn := cmp.Or(connectionOf(ctx), &connection{})
	conn.excuses.Add(1)
	return func() { conn.excuses.Add(-1) }
}

// Closed implements budget.Connection.
func (c *connection) Closed() bool { return c.closed.Load() }

// ConnectionClosed returns a function that reports whether the connection of a call has ended.
func ConnectionClosed(ctx context.Context) func() bool {
	return cmp.Or(connectionOf(ctx), &connection{}).Closed
}

// Evict implements budget.Connection.
func (c *connection) Evict() {
	if c.socket != nil {
		c.closed.Store(true)
		_ = c.socket.Close() // gRPC's next read fails either way
	}
}

// seen returns the highest revision sent on this connection.
func (c *connection) seen() int64 { return c.highest.Load() }

func (c *connection) saw(revision int64) {
	if c.group != nil {
		c.group.saw(revision)
	}
	c.highest.raise(revision)
}

// raise records revision as sent and returns the highest revision sent on this connection or in its group.
func (c *connection) raise(revision int64) int64 {
	c.saw(revision)
	return cmp.Or(c.group, c).seen()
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
	c, _ := p.LocalAddr.(*connection)
	return c
}

// HTTPConnections returns an http.Server.ConnContext that attaches state to each connection.
// HTTP clients often open a connection per call, so all of them form one group.
func HTTPConnections() func(context.Context, net.Conn) context.Context {
	group := &connection{}
	return func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, httpConnectionKey{}, &connection{Addr: &net.UnixAddr{Net: "direct", Name: "proxy"}, group: group})
	}
}

type httpConnectionKey struct{}

// HTTPConnection returns the state that HTTPConnections has attached, for use as the local address of in-process calls.
func HTTPConnection(r *http.Request) net.Addr {
	state, _ := r.Context().Value(httpConnectionKey{}).(net.Addr)
	return state
}

// Connections wraps server credentials to attach state to each connection. gRPC passes only the
// addresses and the AuthInfo from a connection to its calls without a per-call cost. The state travels
// as the local address, so that the AuthInfo stays a credentials.TLSInfo. With certAuth, a client's
// verified certificate names its user.
func Connections(
	inner credentials.TransportCredentials, certAuth bool, gate *startgate.Gate,
) credentials.TransportCredentials {
	return connections{inner, certAuth, gate}
}

type connections struct {
	credentials.TransportCredentials
	certAuth bool
	gate     *startgate.Gate
}

// ServerHandshake adds the connection state to the connection.
func (c connections) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	state := &connection{Addr: conn.LocalAddr(), remote: conn.RemoteAddr().String(), socket: conn}
	if c.certAuth {
		state.commonName = access.CommonName(info)
	}
	state.gated = c.gate.Handshake(conn)
	state.movable = cmp.Or(state.gated, &startgate.Conn{Conn: conn})
	return stateful{state.movable, state}, info, nil
}

// stateful is a network connection whose local address is its state.
type stateful struct {
	net.Conn
	state *connection
}

// LocalAddr returns the connection's state.
func (s stateful) LocalAddr() net.Addr { return s.state }

// Close closes the connection and records that in its state.
func (s stateful) Close() error {
	s.state.closed.Store(true)
	return s.Conn.Close()
}

// Clone copies the credentials.
func (c connections) Clone() credentials.TransportCredentials {
	return connections{c.TransportCredentials.Clone(), c.certAuth, c.gate}
}
