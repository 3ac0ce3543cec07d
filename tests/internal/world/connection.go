package world

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// bufferBytes is how much of one direction the two kernels hold. A write blocks beyond it.
	bufferBytes = 4 << 20
	// segmentBytes is the most that a connection sends before others get their turn on a limited link.
	segmentBytes = 64 << 10
)

// wireTime returns how long data takes on a link without faults. It varies, so that runs try different
// orders, and is positive, so that no exchange can repeat forever at one instant.
func wireTime() time.Duration {
	const least = 50 * time.Microsecond
	return least + rand.N(least)
}

// connection is a TCP connection. The world's lock guards its fields.
type connection struct {
	world *World
	path  Path
	// out carries data from the dialler, and back to it.
	out, back stream
	broken    bool
}

// stream is one direction of a connection.
type stream struct {
	back     bool
	segments []segment
	// bytes is the size of the segments. A write blocks from bytesMax on.
	bytes, bytesMax int
	// free is when the link has room for the next segment.
	free                       time.Time
	readerClosed, writerClosed bool
	reader, writer             waiter
}

// segment is data on its way. One without data ends the stream.
type segment struct {
	data []byte
	due  time.Time
}

// waiter is the goroutine that reads a stream, or the one that writes it.
type waiter struct {
	turn     sync.Mutex // admits one goroutine at a time
	woken    chan struct{}
	timer    *time.Timer
	deadline time.Time
}

func newConnection(w *World) *connection {
	c := &connection{world: w, path: direct{}, out: stream{bytesMax: bufferBytes}, back: stream{back: true, bytesMax: bufferBytes}}
	for _, waiter := range c.waiters() {
		waiter.woken = make(chan struct{}, 1)
	}
	return c
}

func (c *connection) waiters() []*waiter {
	return []*waiter{&c.out.reader, &c.out.writer, &c.back.reader, &c.back.writer}
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

// wait releases the lock until the waiter is woken, changed is closed, or until or the deadline has come.
// A zero time never comes.
func (w *waiter) wait(lock *sync.Mutex, until time.Time, changed <-chan struct{}) {
	if until.IsZero() || !w.deadline.IsZero() && w.deadline.Before(until) {
		until = w.deadline
	}
	lock.Unlock()
	defer lock.Lock()
	var fired <-chan time.Time
	if !until.IsZero() {
		if w.timer == nil {
			w.timer = time.NewTimer(time.Until(until))
		} else {
			w.timer.Reset(time.Until(until))
		}
		fired = w.timer.C
	}
	select {
	case <-w.woken:
	case <-changed:
	case <-fired:
	}
}

// reset breaks the connection for both ends, and loses the data on its way.
func (c *connection) reset() {
	c.world.locked(func() { c.broken = true })
	for _, waiter := range c.waiters() {
		waiter.wake()
	}
}

// end is one side of a connection. It implements net.Conn.
type end struct {
	connection    *connection
	process       *Process
	in, out       *stream
	local, remote netip.AddrPort
}

// end returns one side, as a socket of the process. The world's lock must be held.
func (c *connection) end(p *Process, accepted bool, local, remote netip.AddrPort) *end {
	e := &end{connection: c, process: p, in: &c.back, out: &c.out, local: local, remote: remote}
	if accepted {
		e.in, e.out = e.out, e.in
	}
	p.sockets[e] = true
	return e
}

// failure returns why a call cannot continue, or nil. It first waits while the process is frozen. The
// world's lock must be held.
func (e *end) failure(op string, w *waiter) error {
	for mu := &e.connection.world.mu; e.process.thawed.Load() != nil; mu.Lock() {
		mu.Unlock()
		e.process.awake()
	}
	switch {
	case e.in.readerClosed || e.process.dead.Load():
		return opError(op, e.remote, net.ErrClosed)
	case e.connection.broken:
		return opError(op, e.remote, syscall.ECONNRESET)
	case w.expired():
		return opError(op, e.remote, os.ErrDeadlineExceeded)
	}
	return nil
}

func (e *end) Read(buffer []byte) (int, error) {
	c, s := e.connection, e.in
	s.reader.turn.Lock()
	defer s.reader.turn.Unlock()
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	for {
		if err := e.failure("read", &s.reader); err != nil || len(buffer) == 0 {
			return 0, err
		}
		if len(s.segments) == 0 {
			s.reader.wait(&c.world.mu, time.Time{}, nil)
		} else if due := s.segments[0].due; time.Now().Before(due) {
			s.reader.wait(&c.world.mu, due, nil)
		} else if held, _, changed := c.path.State(s.back); held {
			s.reader.wait(&c.world.mu, time.Time{}, changed)
		} else {
			return s.take(buffer)
		}
	}
}

// take returns all that has arrived and fits.
func (s *stream) take(buffer []byte) (count int, _ error) {
	for now := time.Now(); count < len(buffer) && len(s.segments) > 0; {
		first := &s.segments[0]
		if first.data == nil || now.Before(first.due) {
			break
		}
		copied := copy(buffer[count:], first.data)
		if count, first.data = count+copied, first.data[copied:]; len(first.data) == 0 {
			*first, s.segments = segment{}, s.segments[1:]
		}
	}
	if count == 0 {
		return 0, io.EOF
	}
	s.bytes -= count
	s.writer.wake()
	return count, nil
}

func (e *end) Write(data []byte) (count int, _ error) {
	c, s := e.connection, e.out
	s.writer.turn.Lock()
	defer s.writer.turn.Unlock()
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	for count < len(data) {
		if err := e.failure("write", &s.writer); err != nil {
			return count, err
		}
		closed, changed := e.closedByPeer()
		switch {
		case closed || s.writerClosed:
			return count, opError("write", e.remote, syscall.EPIPE)
		case s.bytes >= s.bytesMax:
			s.writer.wait(&c.world.mu, time.Time{}, changed)
		case time.Now().Before(s.free):
			s.writer.wait(&c.world.mu, s.free, nil)
		default:
			part := data[count:min(len(data), count+segmentBytes)]
			e.send(bytes.Clone(part))
			count += len(part)
		}
	}
	return count, nil
}

// SetReadBuffer sets how much the other end can write before this one reads. It must be called before that is written.
func (e *end) SetReadBuffer(bytes int) error {
	e.connection.world.mu.Lock()
	defer e.connection.world.mu.Unlock()
	e.in.bytesMax = bytes
	return nil
}

// closedByPeer reports whether this end has learned that the other is closed, which it does after reading
// all that the other has sent. If a held link keeps that from it, changed is that of the link.
func (e *end) closedByPeer() (closed bool, changed <-chan struct{}) {
	if !e.out.readerClosed {
		return false, nil
	}
	if held, _, changed := e.connection.path.State(e.in.back); held {
		return false, changed
	}
	first := e.in.segments[0]
	return first.data == nil && !time.Now().Before(first.due) || e.out.bytes >= e.out.bytesMax, nil
}

// send queues a segment. The world's lock must be held.
func (e *end) send(data []byte) {
	s, now := e.out, time.Now()
	occupied, travels := e.connection.path.Send(s.back, len(data))
	s.free, s.bytes = now.Add(occupied), s.bytes+len(data)
	if s.segments = append(s.segments, segment{data, s.free.Add(travels + wireTime())}); len(s.segments) == 1 {
		s.reader.wake()
	}
}

// CloseWrite ends the data to the other side.
func (e *end) CloseWrite() error {
	e.connection.world.locked(e.closeWrite)
	return nil
}

func (e *end) closeWrite() {
	if !e.out.writerClosed {
		e.out.writerClosed = true
		e.send(nil)
	}
}

func (e *end) Close() error {
	e.process.awake()
	c := e.connection
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	if e.in.readerClosed {
		return opError("close", e.remote, net.ErrClosed)
	}
	e.in.readerClosed = true
	e.closeWrite()
	delete(e.process.sockets, e)
	for _, waiter := range c.waiters() {
		waiter.wake()
	}
	if e.out.readerClosed {
		c.path.Close()
	}
	return nil
}

func (e *end) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(e.local) }

func (e *end) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(e.remote) }

func (e *end) SetDeadline(t time.Time) error { return e.setDeadline(t, &e.in.reader, &e.out.writer) }

func (e *end) SetReadDeadline(t time.Time) error { return e.setDeadline(t, &e.in.reader) }

func (e *end) SetWriteDeadline(t time.Time) error { return e.setDeadline(t, &e.out.writer) }

func (e *end) setDeadline(t time.Time, waiters ...*waiter) error {
	e.connection.world.locked(func() {
		for _, w := range waiters {
			w.deadline = t
			w.wake()
		}
	})
	return nil
}
