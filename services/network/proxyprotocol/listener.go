// Package proxyprotocol accepts connections from load balancers that name the client with the PROXY protocol.
// That is a header, in version 1 or 2, which precedes all other data on a connection, including TLS.
package proxyprotocol

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// A listener warns of at most warningsMax senders in each warnInterval, once for each.
const (
	warnInterval = time.Minute
	warningsMax  = 16
)

// Config configures listeners that require the header.
type Config struct {
	Logger  *slog.Logger
	Senders *Senders
	// Ready is closed once the process can serve clients. Until then the port refuses connections, so that
	// the balancer tries another server. HAProxy uses a server that is new in DNS before it has checked it.
	Ready <-chan struct{}
}

// Listen returns a listener on the address that bind binds. It returns bind's error if that address is unusable.
// Accept does not wait for the header: the first Read of a connection does, and fails without a valid one.
func (c Config) Listen(bind func() (net.Listener, error)) (net.Listener, error) {
	trial, err := bind()
	if err != nil {
		return nil, err
	}
	return &listener{
		config: c, bind: bind, bound: trial, closed: make(chan struct{}),
		warnings: logging.Limiter{Interval: warnInterval, Keys: warningsMax},
	}, trial.Close()
}

type listener struct {
	config   Config
	bind     func() (net.Listener, error)
	warnings logging.Limiter
	closed   chan struct{}

	mu        sync.Mutex
	bound     net.Listener // closed unless listening is set
	listening bool
	stopped   bool
}

// Accept waits until the process is ready, and then for a connection.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.config.Ready:
	case <-l.closed:
	}
	bound, err := l.open()
	if err != nil {
		return nil, err
	}
	raw, err := bound.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: raw, listener: l}, nil
}

// open binds the port unless it is bound. Its errors match net.ErrClosed, which ends a server.
func (l *listener) open() (net.Listener, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return nil, net.ErrClosed
	}
	if !l.listening {
		bound, err := l.bind()
		if err != nil {
			return nil, errors.Join(err, net.ErrClosed)
		}
		l.bound = bound
		l.listening = true
	}
	return l.bound, nil
}

// Close releases the port and ends Accept.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return net.ErrClosed
	}
	l.stopped = true
	close(l.closed)
	if !l.listening {
		return nil
	}
	return l.bound.Close()
}

// Addr returns the listener's address.
func (l *listener) Addr() net.Addr { return l.Unwrap().Addr() }

// Unwrap returns the underlying listener, from which grpcserver learns the connection limit.
func (l *listener) Unwrap() net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bound
}

// ForBalancers makes grpcserver accept plain HTTP requests and frequent pings on HTTP/2 connections without TLS.
// Clients have those behind a balancer that speaks HTTP/2, and must keep them behind one that forwards TCP.
func (*listener) ForBalancers() {}
