package h2split

import (
	"bytes"
	"encoding/binary"
	"net"
	"slices"

	"golang.org/x/net/http2"
)

const (
	// readyBytesMax is the size of output.ready above which the servers' writes block.
	readyBytesMax = 32 << 10
	// repliesMax limits the replies to pings in output.ready, as in etcd. One more closes the connection.
	repliesMax = 10_000
)

// output is the state of writing to the client.
type output struct {
	ready   []byte // whole frames that wait only for the socket
	replies int    // how many of them answer pings
	writing bool   // a goroutine is writing to the socket
	unsent  int    // the rest of a DATA frame that gRPC has begun to write unchanged
	// dataSincePing is set if gRPC has written DATA since it last got a ping.
	dataSincePing bool
}

// Write sends gRPC's frames.
func (c *Conn) Write(p []byte) (int, error) { return c.grpc.Write(p) }

// Write sends the server's frames between those of the other. It blocks while the socket or the backlog is full.
func (s *side) Write(p []byte) (int, error) {
	c, rest := s.conn, p
	if len(s.partial) > 0 {
		rest = append(s.partial, p...) //nolint:gocritic // s.partial is replaced below
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s == c.grpc {
		rest = c.writeUnchanged(rest)
	}
	if c.http != nil {
		for unit, following := cutUnit(rest); unit != nil && s.awaitRoom(); unit, following = cutUnit(rest) {
			c.send(s, unit)
			rest = following
		}
		c.advance()
	}
	if s.closed {
		return 0, net.ErrClosed
	}
	if s.partial = nil; len(rest) > 0 {
		s.partial = slices.Clone(rest)
	}
	return len(p), nil
}

// awaitRoom waits until the server may send another frame. It returns false if its side was closed.
func (s *side) awaitRoom() bool {
	c := s.conn
	blocked := func() bool {
		// The HTTP server already uses the client's new settings, and some clients apply them only at the acknowledgement.
		unacknowledged := c.settings.unacked > 0 || c.backlog.streams[0] > 0
		return !s.closed && (len(c.out.ready) > readyBytesMax || c.backlog.full() || s == c.http && unacknowledged)
	}
	if blocked() {
		c.advance()
	}
	for blocked() {
		c.changed.Wait()
	}
	return !s.closed
}

// writeUnchanged writes the start of gRPC's output without copying it, as far as follow allows, and returns the rest.
func (c *Conn) writeUnchanged(data []byte) []byte {
	for len(data) > 0 {
		for c.http == nil && c.out.writing && !c.closed {
			c.changed.Wait()
		}
		n := c.follow(data)
		if n == 0 || c.closed {
			break
		}
		c.out.writing = true
		c.write(data[:n])
		data = data[n:]
	}
	return data
}

// follow returns how many bytes at the start of gRPC's output are sent unchanged: all but an incomplete frame, or only
// the rest of a DATA frame if there is an HTTP server or other output waits.
func (c *Conn) follow(data []byte) int {
	for rest := data; ; {
		n := min(c.out.unsent, len(rest))
		c.out.unsent, rest = c.out.unsent-n, rest[n:]
		if c.http != nil || len(c.out.ready) > 0 || len(rest) < frameHeaderBytes {
			return len(data) - len(rest)
		}
		if f := frame(rest); f.kind() == http2.FrameData {
			c.out.unsent, c.out.dataSincePing = frameHeaderBytes+f.length(), true
			c.window.send -= int64(f.length())
			continue
		}
		unit, following := cutUnit(rest)
		if unit == nil {
			return len(data) - len(rest)
		}
		switch rest = following; {
		case unit.kind() == http2.FrameSettings && unit.has(http2.FlagSettingsAck):
			c.settings.unacked--
		case unit.kind() == http2.FrameWindowUpdate && unit.stream() == 0:
			c.window.receive += int64(uint31(unit.payload()))
		case unit.kind() == http2.FrameGoAway:
			c.goAway(unit)
		}
	}
}

// write writes to the socket, and releases c.mu meanwhile. The caller has set c.out.writing. A failure closes the connection.
func (c *Conn) write(data []byte) {
	c.mu.Unlock()
	if _, err := c.Conn.Write(data); err != nil {
		_ = c.abort()
	}
	c.mu.Lock()
	c.out.writing = false
	c.startWriter()
	c.drain()
	c.changed.Broadcast()
}

// startWriter writes c.out.ready in a new goroutine, unless the socket is in use or in the middle of a frame.
func (c *Conn) startWriter() {
	if len(c.out.ready) == 0 || c.out.writing || c.out.unsent > 0 || c.closed {
		return
	}
	c.out.writing = true
	go func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		data := c.out.ready
		c.out.ready, c.out.replies = nil, 0
		c.changed.Broadcast()
		c.write(data)
	}()
}

// advance does what a change of a shared connection has made possible. The caller holds c.mu.
func (c *Conn) advance() {
	for ; c.grpc.closed && c.settings.unacked > 0; c.settings.unacked-- {
		c.sendInOrder(c.grpc, putFrame(nil, http2.FrameSettings, http2.FlagSettingsAck, 0, nil))
	}
	c.sendBacklog()
	// Credit returns when a server has taken the data, not when a handler has, so that one stream cannot hold up the others.
	if credit := int64(c.config.ReceiveWindow-c.unread()) - c.window.receive; credit >= int64(c.config.ReceiveWindow/4) {
		c.window.receive += credit
		c.out.ready = putWords(c.out.ready, http2.FrameWindowUpdate, 0, uint32(credit))
	}
	c.startWriter()
	c.drain()
	c.changed.Broadcast()
}

// send sends a frame or a header block of a server on a shared connection.
func (c *Conn) send(from *side, unit frame) {
	switch kind := unit.kind(); {
	case kind == http2.FrameSettings && from == c.http: // gRPC has sent its own, and acknowledges the client's
	case kind == http2.FrameWindowUpdate && unit.stream() == 0: // advance returns the credit for both servers
	case kind == http2.FrameWindowUpdate, kind == http2.FramePing:
		c.out.ready = append(c.out.ready, unit...)
	case kind == http2.FrameGoAway:
		c.out.ready = append(c.out.ready, c.goAway(unit)...)
	case kind == http2.FrameHeaders && from == c.http:
		c.sendInOrder(from, putHeaders(nil, unit, c.responseBlock(unit)))
	default:
		if kind == http2.FrameSettings && unit.has(http2.FlagSettingsAck) {
			c.settings.unacked--
		}
		c.sendInOrder(from, unit)
	}
}

// responseBlock returns a header block of the HTTP server in a form that leaves gRPC's table in the client as it is.
func (c *Conn) responseBlock(unit frame) []byte {
	block, _ := headerBlock(unit) // it has no padding that could be invalid
	block = bytes.TrimPrefix(block, resizeTable(nil, 0))
	if c.settings.tableBytes < headerTableBytes {
		return resizeTable(block, c.settings.tableBytes) // required in the first block after the acknowledgement
	}
	return block
}

// goAway records a server's GOAWAY, and returns the frame to send for it, if any. A final one covers the streams of both servers.
func (c *Conn) goAway(f frame) frame {
	last, graceful := uint31(f.payload()), http2.ErrCode(uint31(f.payload()[4:])) == http2.ErrCodeNo
	switch {
	case graceful && c.streams.draining, last == streamIDMax && c.streams.refusing: // it must not raise the ID of an earlier one
		return nil
	case last == streamIDMax:
		c.streams.warned = true
		return f
	}
	c.streams.refusing, c.streams.draining = true, graceful
	c.streams.accepted = max(c.streams.accepted, last)
	return putFrame(nil, http2.FrameGoAway, 0, 0, append(binary.BigEndian.AppendUint32(nil, c.streams.accepted), f.payload()[4:]...))
}
