// Package h2split lets grpc-go and net/http share one HTTP/2 connection: each serves its own streams.
//
// While a connection carries only gRPC, its bytes pass unchanged. The first other request starts the
// HTTP server. DESIGN.md explains how the two share the state of the connection, and what this
// assumes about both libraries.
package h2split

import (
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// Config configures a connection. All fields but Grace are required.
type Config struct {
	// ServeHTTP is called at most once, from Read. It starts an HTTP/2 server on
	// the connection, with the receive windows of the gRPC server and frames of FrameBytesMax.
	ServeHTTP func(net.Conn)
	// Idle reports each change of whether the connection has only carried HTTP requests, all of
	// which have ended. It must not use the connection.
	Idle func(bool)
	// ReceiveWindow is the connection's receive window in both servers. It must exceed 64 KiB.
	ReceiveWindow int
	// Grace is how long HTTP requests may continue after the final GOAWAY. 0 means no limit.
	Grace time.Duration
}

// Conn is the gRPC server's side of a client's connection. It supports one reader and one writer at a time.
type Conn struct {
	net.Conn
	config Config
	in     reader

	wire   chan struct{} // holds a token while a server writes, and until its frame is complete
	unsent int           // the rest of a DATA frame that gRPC has begun to write unchanged
	done   chan struct{} // closed with the client's connection

	// mu guards the fields below. It is never held during I/O.
	mu         sync.Mutex
	grpc, http *side // http is nil until the first HTTP request
	streams    streams
	settings   settings
	window     window
	grace      *time.Timer
	closed     bool
}

// New wraps a connection from which the client's preface is still to be read.
func New(client net.Conn, config Config) *Conn {
	c := &Conn{
		Conn: client, config: config, wire: make(chan struct{}, 1), done: make(chan struct{}),
		in:       reader{client: client, passing: len(http2.ClientPreface), headers: newHeaderDecoder()},
		settings: settings{streamWindow: initialWindow, tableBytes: headerTableBytes},
		window:   window{available: initialWindow},
	}
	c.grpc, c.window.changed.L = newSide(c), &c.mu
	return c
}

// NetConn returns the client's connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Close closes the client's connection. After a graceful GOAWAY, that waits for the HTTP server to close its side.
func (c *Conn) Close() error { return c.grpc.Close() }

// abort closes the client's connection and both sides.
func (c *Conn) abort() error {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		close(c.done)
		c.grpc.shut()
		if c.http != nil {
			c.http.shut()
		}
		if c.grace != nil {
			c.grace.Stop()
		}
	}
	c.mu.Unlock()
	return c.Conn.Close()
}

// side is one server's view of a shared connection.
type side struct {
	net.Conn // for its addresses
	conn     *Conn

	partial []byte // the start of a frame that the server writes in parts; only Write uses it

	// conn.mu guards the fields below.
	inbox    []byte // frames that the server has not read
	changed  sync.Cond
	encoder  *headerEncoder
	dataSent int  // how much of the payload of the server's next frame has been sent
	writing  bool // the server is in Write, or between the parts of a frame
	closed   bool
}

func newSide(c *Conn) *side {
	return &side{Conn: c.Conn, conn: c, changed: sync.Cond{L: &c.mu}}
}

// NetConn returns the client's connection.
func (s *side) NetConn() net.Conn { return s.Conn }

// deliver queues frames for the server. The caller holds conn.mu.
func (s *side) deliver(frames []byte) {
	if !s.closed {
		s.inbox = append(s.inbox, frames...)
		s.changed.Broadcast()
	}
}

// Read waits for frames that were delivered to the server.
func (s *side) Read(p []byte) (int, error) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	for len(s.inbox) == 0 {
		if s.closed {
			return 0, io.EOF
		}
		s.changed.Wait()
	}
	n := copy(p, s.inbox)
	s.inbox = after(s.inbox, n)
	s.changed.Broadcast()
	return n, nil
}

// after returns data without its first n bytes, and releases its memory if nothing is left.
func after(data []byte, n int) []byte {
	if n == len(data) {
		return nil
	}
	return data[n:]
}

// Close closes the whole connection, unless the other server may finish its streams.
func (s *side) Close() error {
	c := s.conn
	c.mu.Lock()
	s.shut()
	linger := c.streams.draining && !s.writing && c.http != nil && (!c.grpc.closed || !c.http.closed)
	c.mu.Unlock()
	if linger {
		return nil
	}
	return c.abort()
}

// shut ends the server's input after the frames in its inbox. The caller holds conn.mu.
func (s *side) shut() {
	s.closed = true
	s.conn.window.changed.Broadcast()
	s.changed.Broadcast()
}

// Deadlines would also affect the other server. HTTP/2 implements those of a request with timers.

func (*side) SetDeadline(time.Time) error      { return nil }
func (*side) SetReadDeadline(time.Time) error  { return nil }
func (*side) SetWriteDeadline(time.Time) error { return nil }
