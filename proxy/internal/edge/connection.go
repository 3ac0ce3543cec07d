package edge

import (
	"cmp"
	"context"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/proxyprotocol"
)

// connection is the proxy's state for one client connection. It poses as the connection's local address,
// which is how gRPC passes it to each call.
type connection struct {
	net.Addr
	highest await.Highest[int64]
	// group, if not nil, sees every revision that this connection sees.
	group *connection
	// commonName names the user of a client that has a verified certificate.
	commonName []byte
	// remote is the client's address, or empty if the connection is shared.
	remote string
	// proxied is set if the PROXY protocol has named the client, which can then forge X-Forwarded-For.
	proxied bool
	// unrecorded keeps the calls out of the load statistics.
	unrecorded bool
	// gated is set if the connection began before the proxy had joined its cluster.
	gated *startgate.Conn
	// movable is nil unless the connection is that of a gRPC client.
	movable *startgate.Conn
	// reader follows the responses of a gRPC connection.
	reader unsent.Conn
}

// ReaderOf returns the connection or HTTP request on which the responses of a call are written.
func ReaderOf(ctx context.Context) *unsent.Conn {
	if x := exchangeOf(ctx); x != nil {
		return x.Reader()
	}
	return &cmp.Or(connectionOf(ctx), &connection{}).reader
}

// Exchange is the HTTP request of a call through the JSON API.
type Exchange interface {
	Reader() *unsent.Conn
	// WhenEncoded calls f when the JSON of the response begins, or the request has ended.
	WhenEncoded(f func())
}

type exchangeKey struct{}

// WithExchange returns a context whose calls respond to x, which may be nil.
func WithExchange(ctx context.Context, x Exchange) context.Context {
	return context.WithValue(ctx, exchangeKey{}, x)
}

func exchangeOf(ctx context.Context) Exchange {
	x, _ := ctx.Value(exchangeKey{}).(Exchange)
	return x
}

// seen returns the highest revision sent on this connection.
func (c *connection) seen() int64 { return c.highest.Load() }

func (c *connection) saw(revision int64) {
	if c.group != nil {
		c.group.saw(revision)
	}
	c.highest.Raise(revision)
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

// HTTPConnections returns a function that creates the state of an HTTP connection, for use as the local address of
// in-process calls. HTTP clients often open a connection per call, so all of them form one group.
func HTTPConnections() func(net.Conn) net.Addr {
	group := &connection{}
	return func(conn net.Conn) net.Addr {
		return &connection{
			Addr: &net.UnixAddr{Net: "direct", Name: "proxy"}, group: group, proxied: proxyprotocol.Accepted(conn.LocalAddr()),
		}
	}
}

// Connections wraps server credentials to attach state to each connection. gRPC passes only the
// addresses and the AuthInfo from a connection to its calls without a per-call cost. The state travels
// as the local address, so that the AuthInfo stays a credentials.TLSInfo. With certAuth, a client's
// verified certificate names its user.
func Connections(
	inner credentials.TransportCredentials, certAuth bool, gate *startgate.Gate, age Age,
) credentials.TransportCredentials {
	return connections{inner, certAuth, gate, age}
}

type connections struct {
	credentials.TransportCredentials
	certAuth bool
	gate     *startgate.Gate
	age      Age
}

// ServerHandshake adds the connection state to the connection.
func (c connections) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	state := &connection{Addr: conn.LocalAddr(), remote: conn.RemoteAddr().String()}
	state.proxied = proxyprotocol.Accepted(conn.LocalAddr())
	state.reader.Socket = conn
	state.reader.HangUp = conn.Close
	if c.certAuth {
		state.commonName = api.CommonName(info)
	}
	state.gated = c.gate.Handshake(conn)
	state.movable = cmp.Or(state.gated, &startgate.Conn{Conn: conn})
	return stateful{state.movable, state, c.age.start(state.movable)}, info, nil
}

// stateful is a network connection whose local address is its state.
type stateful struct {
	net.Conn
	state     *connection
	stopAging func()
}

// LocalAddr returns the connection's state.
func (s stateful) LocalAddr() net.Addr { return s.state }

// Close closes the connection and records that in its state.
func (s stateful) Close() error {
	s.stopAging()
	s.state.reader.Ended()
	return s.Conn.Close()
}

// Clone copies the credentials.
func (c connections) Clone() credentials.TransportCredentials {
	return connections{c.TransportCredentials.Clone(), c.certAuth, c.gate, c.age}
}
