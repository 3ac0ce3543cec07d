package grpcserver

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// mux accepts connections on one listener and routes each by its protocol to the gRPC server (field http2) or
// the HTTP server (field http1).
type mux struct {
	logger *slog.Logger
	under  net.Listener
	http2  *branch
	http1  *branch

	// share, if not nil, wraps the HTTP/2 connections that have TLS or are balanced, so that they can also
	// carry plain HTTP.
	share      func(net.Conn) net.Conn
	balanced   bool            // the listener is for load balancers
	rejections logging.Limiter // warnings about failed TLS handshakes

	open   context.Context // ends when the mux is closed
	cancel context.CancelFunc
	once   sync.Once

	mu       sync.Mutex
	sniffing *list.List // net.Conn values in protocol detection, oldest first
	// sniffsMax is the maximum length of sniffing.
	sniffsMax int
	evictions rate.Sometimes // warnings about silent connections
	pending   sync.WaitGroup
}

func newMux(logger *slog.Logger, under net.Listener) *mux {
	m := &mux{logger: logger, under: under, sniffing: list.New(), sniffsMax: sniffsMax}
	m.rejections, m.evictions = logging.Limiter{Interval: warnEvery, Keys: rejectionsMax}, rate.Sometimes{Interval: warnEvery}
	m.open, m.cancel = context.WithCancel(context.Background())
	for {
		if _, ok := under.(interface{ ForBalancers() }); ok {
			m.balanced = true
		}
		wrapper, ok := under.(interface{ Unwrap() net.Listener })
		if !ok {
			break
		}
		under = wrapper.Unwrap()
	}
	if l, ok := under.(*listener); ok { // silent connections may hold at most half of the slots
		m.sniffsMax = min(sniffsMax, max((cap(l.own)+cap(l.shared))/2, 1))
	}
	m.http2, m.http1 = newBranch(under.Addr()), newBranch(under.Addr())
	return m
}

// acceptPause is the backoff after a failed accept, for example when out of file descriptors.
const acceptPause = 50 * time.Millisecond

// serve accepts connections until close is called. It returns once every accepted connection has
// been routed or closed.
func (m *mux) serve() error {
	defer m.pending.Wait()
	for {
		c, err := m.under.Accept()
		switch {
		case err == nil:
			m.admit(c)
		case errors.Is(err, net.ErrClosed):
			if m.open.Err() != nil {
				return nil
			}
			return err
		default:
			m.logger.Warn("accept failed", "address", m.under.Addr().String(), "error", err)
			select {
			case <-m.open.Done():
				return nil
			case <-time.After(acceptPause):
			}
		}
	}
}

// warnEvery is the minimum interval between warnings about connection limits.
const warnEvery = time.Minute

// admit runs the TLS handshake of c, if any, and detects its protocol in a new goroutine. If too many
// connections are still undetected, it closes the oldest, so that silent connections cannot lock out
// other clients.
func (m *mux) admit(c net.Conn) {
	m.mu.Lock()
	if m.sniffing.Len() >= m.sniffsMax {
		oldest := m.sniffing.Remove(m.sniffing.Front()).(net.Conn) //nolint:forcetypeassert // the list holds only net.Conn values
		_ = oldest.Close()
		m.evictions.Do(func() {
			m.logger.Warn("too many connections are waiting for a handshake; closing the oldest", "remote", oldest.RemoteAddr().String())
		})
	}
	place := m.sniffing.PushBack(transportOf(c))
	m.mu.Unlock()
	setIdle(c, true)
	m.pending.Go(func() {
		c := startOptionalTLS(m.under, c)
		conn, to, err := m.route(c)
		m.mu.Lock()
		m.sniffing.Remove(place) // no-op if already evicted
		m.mu.Unlock()
		if err != nil {
			_ = transportOf(c).Close()
			return
		}
		setIdle(c, false)
		to.give(conn)
	})
}

// route returns the branch for c, and the connection to give to it.
func (m *mux) route(c net.Conn) (net.Conn, *branch, error) {
	if err := handshake(m.open, c); err != nil {
		m.logRejection(c, err)
		return nil, nil, err
	}
	conn, http2, err := sniff(c)
	switch {
	case err != nil:
		return nil, nil, err
	case !http2:
		return conn, m.http1, nil
	case m.share == nil || tlsOf(c) == nil && !m.balanced:
		return conn, m.http2, nil
	}
	return m.share(conn), m.http2, nil
}

// close stops accepting and closes the connections that are still in protocol detection.
func (m *mux) close() {
	m.once.Do(func() {
		m.cancel()
		_ = m.http2.Close()
		_ = m.http1.Close()
		_ = m.under.Close()
		m.mu.Lock()
		defer m.mu.Unlock()
		for e := m.sniffing.Front(); e != nil; e = e.Next() {
			_ = e.Value.(net.Conn).Close() //nolint:forcetypeassert // the list holds only net.Conn values
		}
	})
}

// branch is the listener for one protocol's server.
type branch struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func newBranch(address net.Addr) *branch {
	return &branch{address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// give passes c to the server. If the server has stopped, it closes c and returns false.
func (b *branch) give(c net.Conn) bool {
	select {
	case b.conns <- c:
		return true
	case <-b.closed:
		_ = c.Close()
		return false
	}
}

// Accept waits for the next connection of this branch's protocol.
func (b *branch) Accept() (net.Conn, error) {
	select {
	case c := <-b.conns:
		return c, nil
	case <-b.closed:
		return nil, net.ErrClosed
	}
}

// Close closes this branch without affecting the other.
func (b *branch) Close() error {
	b.once.Do(func() { close(b.closed) })
	return nil
}

// Addr returns the address of the underlying listener.
func (b *branch) Addr() net.Addr { return b.address }
