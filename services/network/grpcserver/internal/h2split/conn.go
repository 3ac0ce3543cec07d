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

// HTTPWindow is the HTTP server's own receive window for the connection. It is large because Conn keeps the real one,
// and leaves room for the credit that net/http counts twice; see streamBody.
const HTTPWindow = 1 << 30

// Config configures a connection. All fields but Grace are required.
type Config struct {
	// ServeHTTP is called at most once, from Read. It starts an HTTP/2 server on
	// the connection. That server needs gRPC's stream window, a connection window of HTTPWindow, frames of
	// FrameBytesMax, headers of HeaderBytesMax and HeaderFieldsMax, and a handler that Handler has wrapped.
	ServeHTTP func(net.Conn)
	// Idle reports each change of whether the connection has only carried HTTP requests, all of
	// which have ended. It must not use the connection.
	Idle func(bool)
	// ReceiveWindow is gRPC's receive window for the connection. It must exceed 64 KiB.
	ReceiveWindow int
	// Grace is how long HTTP requests may continue after the final GOAWAY. 0 means no limit.
	Grace time.Duration
}

// closeDelay is the time between the last response of a graceful shutdown and the close. A socket that is closed
// while the client still sends is reset, and loses the output that the client has not read.
const closeDelay = time.Second

// Conn is the gRPC server's side of a client's connection. It supports one reader and one writer at a time.
type Conn struct {
	net.Conn
	config Config
	in     reader

	// mu guards the fields below. It is never held during I/O.
	mu         sync.Mutex
	changed    sync.Cond // wakes the servers' writers and dispatch
	grpc, http *side     // http is nil until the first HTTP request
	out        output
	backlog    backlog
	streams    streams
	settings   settings
	window     window
	// grace runs from the final GOAWAY, and finished from the end of the last stream after it. Each closes the connection.
	grace, finished *time.Timer
	closed          bool
}

// New wraps a connection from which the client's preface is still to be read.
func New(client net.Conn, config Config) *Conn {
	c := &Conn{
		Conn: client, config: config,
		in:       reader{client: client, passing: len(http2.ClientPreface), headers: newHeaderDecoder()},
		settings: settings{streamWindow: initialWindow, tableBytes: headerTableBytes},
		window:   window{send: initialWindow, receive: initialWindow},
	}
	c.grpc, c.changed.L = newSide(c), &c.mu
	return c
}

// NetConn returns the client's connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Close closes the client's connection. After a graceful GOAWAY, the remaining responses are sent first.
func (c *Conn) Close() error { return c.grpc.Close() }

// abort closes the client's connection and both sides.
func (c *Conn) abort() error {
	c.mu.Lock()
	c.closed = true
	c.grpc.shut()
	if c.http != nil {
		c.http.shut()
	}
	for _, timer := range []*time.Timer{c.grace, c.finished} {
		if timer != nil {
			timer.Stop()
		}
	}
	c.mu.Unlock()
	return c.Conn.Close()
}

// drain starts the timers that are due in the graceful shutdown of a shared connection. The caller holds c.mu.
func (c *Conn) drain() {
	if !c.streams.draining || c.http == nil || c.closed {
		return
	}
	abort := func() { _ = c.abort() }
	if c.grace == nil && c.config.Grace > 0 {
		c.grace = time.AfterFunc(c.config.Grace, abort)
	}
	if c.finished == nil && c.grpc.closed && len(c.streams.http) == 0 && len(c.backlog.frames) == 0 && !c.out.writing {
		c.finished = time.AfterFunc(closeDelay, abort)
	}
}

// side is one server's view of a shared connection.
type side struct {
	net.Conn // for its addresses
	conn     *Conn

	partial []byte // the start of a frame that the server writes in parts; only Write uses it

	// conn.mu guards the fields below.
	inbox    []byte // frames that the server has not read
	readable sync.Cond
	closed   bool
}

func newSide(c *Conn) *side {
	return &side{Conn: c.Conn, conn: c, readable: sync.Cond{L: &c.mu}}
}

// NetConn returns the client's connection.
func (s *side) NetConn() net.Conn { return s.Conn }

// deliver queues frames for the server. The caller holds conn.mu.
func (s *side) deliver(frames []byte) {
	if !s.closed {
		s.inbox = append(s.inbox, frames...)
		s.readable.Broadcast()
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
		s.readable.Wait()
	}
	n := copy(p, s.inbox)
	s.inbox = after(s.inbox, n)
	s.conn.advance()
	return n, nil
}

// after returns data without its first n bytes, and releases its memory if nothing is left.
func after(data []byte, n int) []byte {
	if n == len(data) {
		return nil
	}
	return data[n:]
}

// Close closes the whole connection, unless gRPC has finished its part of a graceful shutdown.
func (s *side) Close() error {
	c := s.conn
	c.mu.Lock()
	linger := s == c.grpc && c.http != nil && c.streams.draining && c.out.unsent == 0
	if linger {
		s.shut()
		c.advance()
	}
	c.mu.Unlock()
	if linger {
		return nil
	}
	return c.abort()
}

// shut ends the server's output, and its input after the frames in its inbox. The caller holds conn.mu.
func (s *side) shut() {
	s.closed = true
	s.conn.changed.Broadcast()
	s.readable.Broadcast()
}

// Deadlines would also affect the other server. HTTP/2 implements those of a request with timers.

func (*side) SetDeadline(time.Time) error      { return nil }
func (*side) SetReadDeadline(time.Time) error  { return nil }
func (*side) SetWriteDeadline(time.Time) error { return nil }
