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
		if f := frame(unit[last:]); f.kind() != http2.FrameContinuation || f.stream() != frame(unit).stream() || len(unit) > headerBytesMax {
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

// passes reports whether a connection without an HTTP server gives unit to gRPC unchanged. Otherwise
// it has set c.in.err, or created the HTTP server's side. The caller holds c.mu.
func (c *Conn) passes(unit frame) bool {
	if unit.kind() != http2.FrameHeaders {
		c.observe(unit)
		return true
	}
	if err := c.in.headers.decode(unit); err != nil {
		c.in.err = err
		return false
	}
	switch id := unit.stream(); {
	case !c.streams.isNew(id): // gRPC reports the error
	case c.in.headers.grpc:
		c.streams.open(id)
		c.streams.anyGRPC = true
	default:
		c.split()
		c.routeHeaders(unit)
		return false
	}
	return true
}

// observe records what a frame of the client changes for the whole connection. It returns the frame as gRPC must see
// it, which differs only once the HTTP server has sent data. gRPC rejects frames that are invalid.
func (c *Conn) observe(f frame) frame {
	switch kind := f.kind(); {
	case f.stream() != 0:
	case kind == http2.FrameSettings && !f.has(http2.FlagSettingsAck):
		c.settings.update(f.payload())
	case kind == http2.FramePing && f.has(http2.FlagPingAck) && c.streams.warned:
		c.streams.refusing = true // gRPC accepts the streams before this frame, and perhaps no others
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

// split creates the HTTP server's side, and opens its connection as a client would.
func (c *Conn) split() {
	c.http, c.streams.http = newSide(c), map[uint32]bool{}
	c.http.encoder, c.grpc.encoder, c.http.closed = newHeaderEncoder(), newHeaderEncoder(), c.closed
	opening := putSetting([]byte(http2.ClientPreface), http2.SettingHeaderTableSize, 0)
	opening = putSetting(opening, http2.SettingEnablePush, 0)
	opening = putSetting(opening, http2.SettingInitialWindowSize, c.settings.streamWindow)
	c.http.deliver(putWords(opening, http2.FrameWindowUpdate, 0, httpCredit))
	if c.streams.draining {
		c.drainHTTP()
	}
}

// dispatch reads the frames of a connection that has both servers, until it ends.
func (c *Conn) dispatch() {
	defer c.abort() //nolint:errcheck // the servers see EOF
	c.in.client = bufio.NewReader(c.in.client)
	var unit frame
	for err := c.in.err; err == nil; {
		if unit, err = c.in.next(unit); err == nil && unit.kind() == http2.FrameHeaders {
			err = c.in.headers.decode(unit)
		}
		if err == nil {
			c.route(unit)
		}
	}
}

// route delivers unit, and then waits while a server has too much to read. The limit exceeds the
// receive window, so that request bodies cannot delay the credit for which a server waits.
func (c *Conn) route(unit frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch kind, id := unit.kind(), unit.stream(); {
	case kind == http2.FrameHeaders:
		c.routeHeaders(unit)
	case c.streams.http[id]:
		if c.http.deliver(unit); kind == http2.FrameRSTStream {
			c.endHTTP(id)
		}
	case kind == http2.FramePing && !unit.has(http2.FlagPingAck) && !c.http.closed:
		c.http.deliver(unit) // gRPC disconnects a client that pings and has no call
	default:
		before := c.settings.streamWindow
		if c.grpc.deliver(c.observe(unit)); c.settings.streamWindow != before {
			c.http.deliver(putSetting(nil, http2.SettingInitialWindowSize, c.settings.streamWindow))
		}
	}
	for _, s := range []*side{c.grpc, c.http} {
		for !s.closed && len(s.inbox) > c.config.ReceiveWindow+headerBytesMax {
			s.changed.Wait()
		}
	}
}

// routeHeaders delivers the header block that was decoded last, encoded for the table of its server.
func (c *Conn) routeHeaders(unit frame) {
	to := c.http
	switch id := unit.stream(); {
	case c.streams.http[id]: // trailers
	case id%2 == 0:
		to = c.grpc // which reports the error
	case !c.streams.isNew(id) || !c.streams.open(id): // the stream has ended, or is refused
		return
	default:
		if c.streams.idle() {
			c.config.Idle(false)
		}
		if c.in.headers.grpc {
			to, c.streams.anyGRPC = c.grpc, true
		} else {
			c.streams.http[id] = true
		}
	}
	to.deliver(putHeaders(nil, unit, to.encoder.encode(c.in.headers.fields)))
}

// endHTTP forgets a stream of the HTTP server. Later frames of that stream go to gRPC, which
// discards them and returns their flow-control credit.
func (c *Conn) endHTTP(id uint32) {
	if delete(c.streams.http, id); c.streams.idle() {
		c.config.Idle(true)
	}
}
