package network

import (
	"crypto/tls"
	"log/slog"
	"net"
	"sync"
	"time"
)

// recheckInterval is the time between checks of an open connection against the revocation list.
const recheckInterval = 2 * time.Second

// revocation closes open connections whose certificate has been revoked. Connections last for
// months, so a check during the handshake alone would leave a stolen key in use.
type revocation struct {
	verify func(tls.ConnectionState) error
	logger *slog.Logger
}

// watch wraps a connection before its handshake. The checks begin when verified is called with the
// other side's certificates. A nil revocation checks nothing.
func (r *revocation) watch(raw net.Conn) (conn net.Conn, verified func(tls.ConnectionState)) {
	if r == nil {
		return raw, func(tls.ConnectionState) {}
	}
	c := &revocable{Conn: raw, revocation: r}
	return c, c.schedule
}

// revocable is a connection below TLS that has a timer for its next check.
type revocable struct {
	net.Conn
	revocation *revocation

	mu     sync.Mutex
	timer  *time.Timer
	closed bool
}

// NetConn returns the wrapped connection.
func (c *revocable) NetConn() net.Conn { return c.Conn }

func (c *revocable) schedule(state tls.ConnectionState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.timer = time.AfterFunc(recheckInterval, func() { c.recheck(state) })
	}
}

func (c *revocable) recheck(state tls.ConnectionState) {
	if err := c.revocation.verify(state); err != nil {
		c.revocation.logger.Warn("closing a connection whose certificate is revoked or no longer accepted", "remote", c.RemoteAddr().String(), "error", err)
		_ = c.Close()
		return
	}
	c.schedule(state)
}

// Close ends the checks and closes the connection.
func (c *revocable) Close() error {
	c.mu.Lock()
	if c.closed = true; c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
