package network

import (
	"cmp"
	"crypto/tls"
	"net"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

// tlsListener accepts TLS connections. It does not wait for their handshakes.
type tlsListener struct {
	net.Listener
	store        *certs.Store
	verify       func(tls.ConnectionState) error
	revocation   *revocation   // may be nil
	addressCheck *addressCheck // may be nil
}

// Accept returns a *tls.Conn.
func (l *tlsListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.server(raw), nil
}

func (l *tlsListener) server(raw net.Conn) *tls.Conn {
	conn, verified := l.revocation.watch(raw)
	return tls.Server(conn, &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			// HTTP/2 comes first, because a gRPC client or a load balancer may offer both.
			config, err := l.store.ServerConfig("h2", "http/1.1").GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			verifyHandshake := config.VerifyConnection
			config.VerifyConnection = func(state tls.ConnectionState) error {
				if err := cmp.Or(verifyHandshake(state), l.verify(state)); err != nil {
					return err
				}
				verified(state)
				return l.addressCheck.verify(hello.Context(), state, raw.RemoteAddr())
			}
			return config, nil
		},
	})
}

// Unwrap returns the listener below TLS, from which grpcserver learns the connection limit.
func (l *tlsListener) Unwrap() net.Listener { return l.Listener }

// dialer adds TLS to outgoing connections.
type dialer struct {
	store      *certs.Store
	revocation *revocation // may be nil
	serverName string      // if set, it replaces the dialed host
}

// client implements grpcclient.Config.TLS.
func (d *dialer) client(raw net.Conn, serverName string) *tls.Conn {
	conn, verified := d.revocation.watch(raw)
	config := d.store.ClientConfig()
	config.ServerName, config.NextProtos = cmp.Or(d.serverName, serverName), []string{"h2"}
	verifyHandshake := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verifyHandshake(state); err != nil {
			return err
		}
		verified(state)
		return nil
	}
	return tls.Client(conn, config)
}
