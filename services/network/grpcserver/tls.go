package grpcserver

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"
	"unicode"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// handshakeTimeout is the time a new connection has to complete the TLS handshake, as in etcd.
const handshakeTimeout = 10 * time.Second

// handshake runs the TLS handshake of c, if c is a TLS connection.
func handshake(ctx context.Context, c net.Conn) error {
	secure, ok := c.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	return secure.HandshakeContext(ctx)
}

// transportOf returns the connection below TLS. Unlike c, it closes without writing or blocking.
func transportOf(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}

// tlsOf returns the TLS connection that c wraps, or nil.
func tlsOf(c net.Conn) *tls.Conn { return unwrap[*tls.Conn](c) }

// unwrap returns the connection of type T that c is or wraps, or T's zero value.
func unwrap[T net.Conn](c net.Conn) (none T) {
	for {
		switch conn := c.(type) {
		case T:
			return conn
		case interface{ NetConn() net.Conn }:
			c = conn.NetConn()
		default:
			return none
		}
	}
}

// Credentials returns the transport credentials of a Server, for a caller that wraps them and passes
// the result in Config.Options. On a TLS listener, the AuthInfo of each call is a credentials.TLSInfo.
func Credentials() credentials.TransportCredentials { return established{insecure.NewCredentials()} }

// established reports the result of a handshake that has completed before gRPC gets the connection.
type established struct {
	credentials.TransportCredentials // for connections without TLS
}

// ServerHandshake returns c unchanged, with its TLS state.
func (e established) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure := tlsOf(c)
	if secure == nil {
		return e.TransportCredentials.ServerHandshake(c)
	}
	level := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	return c, credentials.TLSInfo{State: secure.ConnectionState(), CommonAuthInfo: level}, nil
}

// Clone returns e, which is immutable.
func (e established) Clone() credentials.TransportCredentials { return e }

// tlsStateKey is the context key of a connection's *tls.ConnectionState.
type tlsStateKey struct{}

// rememberTLS is an http.Server's ConnContext. net/http cannot see TLS through this package's wrappers.
func rememberTLS(ctx context.Context, c net.Conn) context.Context {
	if secure := tlsOf(c); secure != nil {
		return context.WithValue(ctx, tlsStateKey{}, new(secure.ConnectionState()))
	}
	return ctx
}

// withTLSState sets Request.TLS to the state that rememberTLS has stored.
func withTLSState(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.TLS, _ = r.Context().Value(tlsStateKey{}).(*tls.ConnectionState)
		next.ServeHTTP(w, r)
	})
}

// rejectionsMax limits the warnings about failed handshakes that one listener logs in each period of warnEvery.
const rejectionsMax = 64

// logRejection logs a failed handshake, as a warning once per warnEvery for each host and cause.
func (m *mux) logRejection(c net.Conn, err error) {
	// A TCP health check closes the connection without a handshake.
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) || m.open.Err() != nil
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	level := slog.LevelDebug
	// The numbers in an error are ports and times, which differ on each attempt.
	if !closed && m.rejections.Allow(host+" "+strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")) {
		level = slog.LevelWarn
	}
	m.logger.Log(m.open, level, "TLS handshake failed", "remote", c.RemoteAddr().String(), "address", c.LocalAddr().String(), "error", err)
}
