package proxyprotocol

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// headerTimeout is the time for checking the sender and receiving the whole header.
	headerTimeout = 5 * time.Second
	// bufferBytes holds the longest header of version 1.
	bufferBytes = 256
)

// localAddr marks the local address of a connection from a listener of this package.
type localAddr struct{ net.Addr }

// Accepted reports whether local is the local address of a connection that required the header.
func Accepted(local net.Addr) bool {
	_, ok := local.(localAddr)
	return ok
}

// conn is a connection that begins with the header. Unlike with the library's type, asking for its
// addresses never waits, so a silent sender cannot block the loop that accepts connections.
type conn struct {
	net.Conn
	listener *listener
	client   atomic.Pointer[net.TCPAddr]

	once    sync.Once
	refused bool
	unread  []byte // the data that arrived together with the header
}

// Read returns the data after the header. The first call replaces any read deadline.
func (c *conn) Read(data []byte) (int, error) {
	c.once.Do(c.admit)
	if c.refused {
		return 0, net.ErrClosed
	}
	if len(c.unread) == 0 {
		return c.Conn.Read(data)
	}
	n := copy(data, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// errUnused means that a connection ended before its first byte, as that of a TCP health check does.
var errUnused = errors.New("the connection was not used")

// admit closes the connection unless a listed sender begins it with a valid header.
func (c *conn) admit() {
	deadline := time.Now().Add(headerTimeout)
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	sender, err := netip.ParseAddrPort(c.Conn.RemoteAddr().String())
	if err == nil {
		err = c.listener.config.Senders.check(ctx, sender.Addr())
	}
	if err == nil {
		err = c.readHeader(deadline)
	}
	if err == nil {
		return
	}
	c.refused = true
	if !errors.Is(err, errUnused) && c.listener.warnings.Allow(sender.Addr().String()) {
		c.listener.config.Logger.Warn("closed a connection to a PROXY protocol port",
			"remote", sender.String(), "address", c.LocalAddr().String(), "error", err)
	}
	_ = c.Close() // nothing was written
}

func (c *conn) readHeader(deadline time.Time) error {
	if c.SetReadDeadline(deadline) != nil {
		return errUnused
	}
	reader := bufio.NewReaderSize(c.Conn, bufferBytes)
	_, err := reader.Peek(1)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return errUnused
	}
	client, err := readClient(reader)
	if err != nil {
		return fmt.Errorf("no valid header: %w; turn on the PROXY protocol in the load balancer", err)
	}
	c.client.Store(client)
	c.unread, _ = reader.Peek(reader.Buffered()) // cannot fail
	return c.SetReadDeadline(time.Time{})
}

// RemoteAddr returns the client's address once a header has named it, and otherwise the sender's.
func (c *conn) RemoteAddr() net.Addr {
	if client := c.client.Load(); client != nil {
		return client
	}
	return c.Conn.RemoteAddr()
}

// LocalAddr returns an address that Accepted recognizes.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr()} }

// NetConn returns the wrapped connection.
func (c *conn) NetConn() net.Conn { return c.Conn }
