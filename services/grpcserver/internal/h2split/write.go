package h2split

import (
	"bytes"
	"encoding/binary"
	"net"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// httpCredit is the send window that the HTTP server is given and that is refilled as it sends. The
// real window is enforced here.
const httpCredit = 1 << 20

// Write sends gRPC's frames.
func (c *Conn) Write(p []byte) (int, error) { return c.grpc.Write(p) }

// Write sends the server's frames between those of the other. It blocks while DATA exceeds the client's window.
func (s *side) Write(p []byte) (int, error) {
	c, rest := s.conn, p
	if len(s.partial) > 0 {
		rest = append(s.partial, p...) //nolint:gocritic // s.partial is replaced below
	}
	for starved := true; starved; {
		if s != c.grpc || c.unsent == 0 {
			select {
			case c.wire <- struct{}{}:
			case <-c.done:
				return 0, net.ErrClosed
			}
		}
		var out []byte
		out, rest, starved = s.prepare(rest)
		if len(out) > 0 {
			if _, err := c.Conn.Write(out); err != nil {
				_ = c.abort()
				return 0, err
			}
		}
		if err := s.release(starved); err != nil {
			return 0, err
		}
	}
	s.partial = nil
	if len(rest) > 0 {
		s.partial = slices.Clone(rest)
	}
	return len(p), nil
}

// prepare returns the bytes to send for the start of data. The rest is an incomplete frame, or else
// starved is true and it must wait for credit or for an acknowledgement.
func (s *side) prepare(data []byte) (out, rest []byte, starved bool) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	s.writing, rest = true, data
	if s == c.grpc {
		n := c.follow(data)
		if out, rest = data[:n:n], data[n:]; c.http == nil {
			return out, rest, false
		}
	}
	if s.held() {
		c.window.leave(s) // the acknowledgement may be behind DATA of gRPC
		return nil, rest, true
	}
	out = slices.Grow(out, len(rest))
	for unit, following := cutUnit(rest); unit != nil; unit, following = cutUnit(rest) {
		switch {
		case unit.kind() == http2.FrameData:
			if out, starved = s.putData(out, unit); starved {
				return out, rest, true
			}
		case s == c.grpc:
			out = c.putGRPC(out, unit)
		default:
			out = c.putHTTP(out, unit)
		}
		rest = following
	}
	return out, rest, false
}

// held reports whether s is the HTTP server and must wait until gRPC has acknowledged the client's
// settings. It may already use them, and some clients apply them only then.
func (s *side) held() bool {
	return s == s.conn.http && s.conn.settings.unacked > 0 && !s.conn.grpc.closed
}

// release lets the other server write if the last frame is complete. If starved is true, it waits until s can continue.
func (s *side) release(starved bool) error {
	c := s.conn
	if s == c.grpc && c.unsent > 0 {
		return nil
	}
	<-c.wire
	c.mu.Lock()
	defer c.mu.Unlock()
	for starved && (c.window.blocks(s) || s.held() && !slices.Contains(c.window.waiting, s)) {
		if c.closed {
			return net.ErrClosed
		}
		c.window.changed.Wait()
	}
	s.writing = starved
	return nil
}

// follow returns how many bytes at the start of gRPC's output are sent unchanged: all but an
// incomplete frame, or, once there is an HTTP server, only the rest of a DATA frame.
func (c *Conn) follow(data []byte) int {
	for rest := data; ; {
		n := min(c.unsent, len(rest))
		c.unsent, rest = c.unsent-n, rest[n:]
		if c.http != nil || len(rest) < frameHeaderBytes {
			return len(data) - len(rest)
		}
		if f := frame(rest); f.kind() == http2.FrameData {
			c.unsent = frameHeaderBytes + f.length()
			c.window.available -= int64(f.length())
			continue
		}
		unit, following := cutUnit(rest)
		if unit == nil {
			return len(data) - len(rest)
		}
		if rest = following; unit.kind() == http2.FrameSettings || unit.kind() == http2.FrameGoAway {
			c.putGRPC(nil, unit)
		}
	}
}

// putData appends as much of a DATA frame as the window allows. Neither server pads its frames.
func (s *side) putData(out []byte, f frame) (_ []byte, starved bool) {
	c := s.conn
	for {
		payload := f.payload()[s.dataSent:]
		n := c.window.take(s, len(payload))
		if s == c.http && n > 0 {
			c.window.debt += int64(n)
			s.deliver(putWords(nil, http2.FrameWindowUpdate, 0, uint32(n)))
		}
		switch n {
		case len(payload):
			if s.dataSent = 0; s == c.http && f.has(http2.FlagDataEndStream) {
				c.endHTTP(f.stream())
			}
			return putFrame(out, http2.FrameData, f.flags(), f.stream(), payload), false
		case 0:
			return out, true
		}
		out, s.dataSent = putFrame(out, http2.FrameData, 0, f.stream(), payload[:n]), s.dataSent+n
	}
}

// putGRPC appends a frame of gRPC other than DATA.
func (c *Conn) putGRPC(out []byte, unit frame) []byte {
	switch kind := unit.kind(); {
	case kind == http2.FrameSettings && unit.has(http2.FlagSettingsAck):
		c.settings.unacked--
		c.window.changed.Broadcast()
	case kind != http2.FrameGoAway:
	case uint31(unit.payload()) != streamIDMax:
		return c.putGoAway(out, unit)
	case c.streams.refusing: // a GOAWAY must not raise the ID of an earlier one
		return out
	default:
		c.streams.warned = true
	}
	return append(out, unit...)
}

// putHTTP appends a frame of the HTTP server other than DATA.
func (c *Conn) putHTTP(out []byte, unit frame) []byte {
	switch kind, id := unit.kind(), unit.stream(); {
	case kind == http2.FrameSettings: // gRPC has sent its own, and acknowledges the client's
		return out
	case kind == http2.FrameWindowUpdate && id == 0 && !c.window.announced:
		c.window.announced = true
		return out
	case kind == http2.FrameRSTStream:
		c.endHTTP(id)
	case kind == http2.FrameHeaders:
		if unit.has(http2.FlagHeadersEndStream) {
			c.endHTTP(id)
		}
		return putHeaders(out, unit, c.responseBlock(unit))
	case kind == http2.FrameGoAway:
		for ignored := range c.streams.http {
			if ignored > uint31(unit.payload()) {
				out = putWords(out, http2.FrameRSTStream, ignored, uint32(http2.ErrCodeRefusedStream))
				c.endHTTP(ignored)
			}
		}
		return c.putGoAway(out, unit)
	}
	return append(out, unit...)
}

// responseBlock returns a header block of the HTTP server in a form that leaves gRPC's table in the client as it is.
func (c *Conn) responseBlock(unit frame) []byte {
	var block []byte
	for f, rest := cutFrame(unit); f != nil; f, rest = cutFrame(rest) {
		block = append(block, f.payload()...)
	}
	block = bytes.TrimPrefix(block, resizeTable(nil, 0))
	if c.settings.tableBytes < headerTableBytes {
		return resizeTable(block, c.settings.tableBytes) // required in the first block after the acknowledgement
	}
	return block
}

// putGoAway appends a server's final GOAWAY, changed to cover the streams of both servers.
func (c *Conn) putGoAway(out []byte, f frame) []byte {
	graceful := http2.ErrCode(uint31(f.payload()[4:])) == http2.ErrCodeNo
	if graceful && c.streams.draining {
		return out
	}
	c.streams.refusing, c.streams.draining = true, graceful
	c.streams.accepted = max(c.streams.accepted, uint31(f.payload()))
	if graceful && c.http != nil {
		c.drainHTTP()
	}
	payload := append(binary.BigEndian.AppendUint32(nil, c.streams.accepted), f.payload()[4:]...)
	return putFrame(out, http2.FrameGoAway, 0, 0, payload)
}

// drainHTTP makes the HTTP server close its side when its streams have ended.
func (c *Conn) drainHTTP() {
	c.http.deliver(putWords(nil, http2.FrameGoAway, 0, 0, uint32(http2.ErrCodeNo)))
	if c.config.Grace > 0 && !c.closed && c.grace == nil {
		c.grace = time.AfterFunc(c.config.Grace, func() { _ = c.abort() })
	}
}
