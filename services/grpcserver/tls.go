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
	"sync"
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
func tlsOf(c net.Conn) *tls.Conn {
	for {
		switch conn := c.(type) {
		case *tls.Conn:
			return conn
		case interface{ NetConn() net.Conn }:
			c = conn.NetConn()
		default:
			return nil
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

// rejectionLog warns about failed handshakes, once per warnEvery for each host and cause.
type rejectionLog struct {
	mu     sync.Mutex
	since  time.Time
	warned map[string]bool
}

func (r *rejectionLog) log(ctx context.Context, logger *slog.Logger, c net.Conn, err error) {
	// A TCP health check closes the connection without a handshake.
	level := slog.LevelDebug
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) || ctx.Err() != nil
	if !closed && r.isNew(c.RemoteAddr(), err) {
		level = slog.LevelWarn
	}
	logger.Log(ctx, level, "TLS handshake failed", "remote", c.RemoteAddr().String(), "address", c.LocalAddr().String(), "error", err)
}

func (r *rejectionLog) isNew(remote net.Addr, err error) bool {
	host, _, _ := net.SplitHostPort(remote.String())
	// The numbers in an error are ports and times, which differ on each attempt.
	key := host + " " + strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) >= warnEvery {
		r.since, r.warned = time.Now(), map[string]bool{}
	}
	if r.warned[key] || len(r.warned) >= rejectionsMax {
		return false
	}
	r.warned[key] = true
	return true
}
