package h2split

import (
	"bufio"
	"io"
	"slices"

	"golang.org/x/net/http2"
)

// reader is the state of reading from the client. Conn.Read uses it until the first HTTP request, and then Conn.dispatch.
type reader struct {
	client  io.Reader
	headers *headerDecoder
	passing int    // how many bytes can pass before the next frame begins
	held    []byte // read from the client, but not inspected
	checked []byte // inspected, but not read by gRPC
	err     error
}

// Read returns the held bytes before it reads from the client.
func (r *reader) Read(p []byte) (int, error) {
	if len(r.held) == 0 {
		return r.client.Read(p)
	}
	n := copy(p, r.held)
	r.held = after(r.held, n)
	return n, nil
}

// next reads a frame, with its CONTINUATION frames if it has any, into the memory of buffer.
func (r *reader) next(buffer []byte) (frame, error) {
	unit, err := AppendFrame(buffer[:0], r)
	for last := 0; err == nil && frame(unit[last:]).continued(); {
		last = len(unit)
		if unit, err = AppendFrame(unit, r); err != nil {
			break
		}
		if f := frame(unit[last:]); f.kind() != http2.FrameContinuation || f.stream() != frame(unit).stream() || len(unit) > blockBytesMax {
			return nil, errMalformed
		}
	}
	return unit, err
}

// Read returns the client's frames, except those for the HTTP server.
func (c *Conn) Read(p []byte) (n int, err error) {
	r := &c.in
	for n == 0 && len(p) > 0 {
		switch {
		case c.http != nil: // only this goroutine sets it
			return c.grpc.Read(p)
		case len(r.checked) > 0:
			n = copy(p, r.checked)
			r.checked = after(r.checked, n)
		case r.err != nil:
			return 0, r.err
		case len(r.held) > 0: // a frame arrived in parts, or has CONTINUATION frames
			var unit frame
			if unit, r.err = r.next(nil); r.err == nil {
				c.mu.Lock()
				if c.passes(unit) {
					r.checked = unit
				}
				c.mu.Unlock()
			}
		default:
			n, r.err = r.client.Read(p)
			n = c.inspect(p[:n])
		}
		if c.http != nil {
			c.config.ServeHTTP(c.http)
			go c.dispatch()
		}
	}
	return n, nil
}

// inspect returns how many bytes at the start of data can go to gRPC unchanged, and holds the rest.
func (c *Conn) inspect(data []byte) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, rest := &c.in, data
	for {
		n := min(r.passing, len(rest))
		r.passing, rest = r.passing-n, rest[n:]
		if len(rest) >= frameHeaderBytes && frame(rest).kind() == http2.FrameData {
			r.passing = frameHeaderBytes + frame(rest).length()
			c.window.receive -= int64(frame(rest).length())
			continue
		}
		f, following := cutFrame(rest)
		if f == nil || f.continued() {
			r.held = slices.Clone(rest)
			return len(data) - len(rest)
		}
		if !c.passes(f) {
			r.held = slices.Clone(following)
			return len(data) - len(rest)
		}
		rest = following
	}
}

// passes reports whether a connection without an HTTP server gives unit to gRPC. Otherwise
// it has set c.in.err, or created the HTTP server's side. The caller holds c.mu.
func (c *Conn) passes(unit frame) bool {
	if unit.kind() != http2.FrameHeaders {
		c.observe(unit)
		return c.in.err == nil
	}
	h := c.in.headers
	if c.in.err = h.decode(unit); c.in.err != nil {
		return false
	}
	switch id := unit.stream(); {
	case id%2 == 0: // gRPC reports the error
	case c.streams.isNew(id) && h.grpc && (!unit.continued() || h.valid()): // gRPC rejects one invalid frame without harm
		c.streams.open(id)
		c.streams.anyGRPC = true
	default:
		c.split()
		c.routeHeaders(unit)
		return false
	}
	return true
}

// observe handles what a frame of the client means for the whole connection, and returns the frame as gRPC must see
// it. Until the HTTP server has sent data, that is f itself. gRPC rejects frames that are invalid.
func (c *Conn) observe(f frame) frame {
	switch kind := f.kind(); {
	case kind == http2.FrameData:
		c.window.receive -= int64(f.length())
	case f.stream() != 0:
	case kind == http2.FrameSettings && !f.has(http2.FlagSettingsAck):
		c.settings.update(f.payload())
	case kind == http2.FramePing && f.has(http2.FlagPingAck):
		// gRPC accepts the streams before the answer to its warning, and perhaps no others.
		c.streams.refusing = c.streams.refusing || c.streams.warned
	case kind == http2.FramePing && f.length() == pingBytes:
		c.answerPing(f)
	case kind == http2.FrameWindowUpdate && f.length() == 4:
		credit := uint31(f.payload())
		switch left := c.window.grant(credit); left {
		case credit:
		case 0:
			return nil
		default:
			return putWords(nil, kind, 0, left)
		}
	}
	return f
}

// answerPing answers a ping and hides it from gRPC, which disconnects a client for frequent pings. gRPC does not count
// the first one after its own DATA. Its clients send those all the time, so it is left to answer them among its output.
func (c *Conn) answerPing(f frame) {
	if c.http == nil && c.out.dataSincePing {
		c.out.dataSincePing = false
		return
	}
	if c.out.replies++; c.out.replies > repliesMax {
		c.in.err = errPingFlood
		return
	}
	c.out.ready = putFrame(c.out.ready, http2.FramePing, http2.FlagPingAck, 0, f.payload())
	c.startWriter()
	f.hide()
}

// split creates the HTTP server's side, and opens its connection as a client would.
func (c *Conn) split() {
	c.http, c.streams.http, c.backlog.streams = newSide(c), map[uint32]bool{}, map[uint32]int{}
	c.http.closed = c.closed
	opening := putSetting([]byte(http2.ClientPreface), http2.SettingHeaderTableSize, 0)
	opening = putSetting(opening, http2.SettingEnablePush, 0)
	c.http.deliver(putSetting(opening, http2.SettingInitialWindowSize, c.settings.streamWindow))
	c.drain()
}

// dispatch reads the frames of a connection that has both servers, until it ends.
func (c *Conn) dispatch() {
	defer c.abort() //nolint:errcheck // the servers see EOF
	r := &c.in
	r.client = bufio.NewReader(r.client)
	for unit := frame(nil); r.err == nil; {
		if cap(unit) > 2*FrameBytesMax {
			unit = nil
		}
		if unit, r.err = r.next(unit); r.err == nil && unit.kind() == http2.FrameHeaders {
			r.err = r.headers.decode(unit)
		}
		if r.err == nil {
			c.route(unit)
		}
	}
}

// route delivers unit, and then waits while a server has too much to read. DATA alone cannot cause that, because
// the limit exceeds the receive window.
func (c *Conn) route(unit frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch kind, id := unit.kind(), unit.stream(); {
	case kind == http2.FrameHeaders:
		c.routeHeaders(unit)
	case c.streams.http[id]:
		if c.http.deliver(c.observe(unit)); kind == http2.FrameRSTStream {
			c.endHTTP(id)
		}
	default:
		before := c.settings.streamWindow
		if c.grpc.deliver(c.observe(unit)); c.settings.streamWindow != before {
			c.http.deliver(putSetting(nil, http2.SettingInitialWindowSize, c.settings.streamWindow))
		}
	}
	c.advance()
	for !c.closed && c.unread() > c.config.ReceiveWindow+2*HeaderBytesMax {
		if c.backlog.full() { // the servers wait for credit, which could only follow what cannot be read
			c.in.err = errStuck
			return
		}
		c.changed.Wait()
	}
}

// unread returns the bytes that the servers have yet to read.
func (c *Conn) unread() (n int) {
	for _, s := range []*side{c.grpc, c.http} {
		if !s.closed {
			n += len(s.inbox)
		}
	}
	return n
}

// routeHeaders delivers the header block that was decoded last, in an encoding that needs no table.
func (c *Conn) routeHeaders(unit frame) {
	to, id, h := c.grpc, unit.stream(), c.in.headers
	switch {
	case id%2 == 0: // gRPC reports the error
	case !c.streams.isNew(id):
		// No handler reads trailers, and both servers close the connection for some. Only the end of the request is kept.
		if c.streams.http[id] {
			to = c.http
		}
		to.deliver(putFrame(nil, http2.FrameData, unit.flags()&http2.FlagHeadersEndStream, id, nil))
		return
	case !c.streams.open(id):
		return
	default:
		if c.streams.idle() {
			c.config.Idle(false)
		}
		if !h.valid() {
			h.fields, h.grpc = incompleteRequest(), false
		}
		if h.grpc {
			c.streams.anyGRPC = true
		} else {
			to, c.streams.http[id] = c.http, true
		}
	}
	to.deliver(putHeaders(nil, unit, encodeFields(h.fields)))
}

// endHTTP forgets a stream if it is the HTTP server's. Later frames of that stream go to gRPC, which discards them.
func (c *Conn) endHTTP(id uint32) {
	if delete(c.streams.http, id); c.streams.idle() {
		c.config.Idle(true)
	}
}
