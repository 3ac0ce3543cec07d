package startgate

import (
	"encoding/binary"
	"math"
	"net"
	"sync"

	"golang.org/x/net/http2"
)

// A GOAWAY frame names the last stream that the server may have processed (RFC 9113, section 6.8).
// gRPC's clients repeat the calls of later streams without their programs noticing.
const (
	allStreams = math.MaxInt32
	noStreams  = 0
)

const frameHeaderBytes = 9

// Conn is a client connection that can insert a GOAWAY frame into the server's output,
// because gRPC's API sends one only to all connections at once.
type Conn struct {
	net.Conn

	mu sync.Mutex
	// accepted counts the admitted calls, and rejected is set once the client may believe that there
	// are none. They exclude each other, so that no write is both served and repeated.
	accepted int
	rejected bool
	// goAway is set while a GOAWAY frame is due.
	goAway bool

	// writing serializes the writes, and guards the remaining fields, which follow the server's frames.
	writing     sync.Mutex
	began       bool   // the server has written the start of its first frame, which nothing may precede
	header      []byte // the part of a frame header that has been written
	payloadLeft int
	inBlock     bool // a header block is incomplete, so no other frame may come next
	closing     bool // the server has sent its own GOAWAY
}

// accept records that a call is served. It returns false if that is no longer allowed. Like Drain and
// reject, it may be called on a nil Conn.
func (c *Conn) accept() bool {
	if c == nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.rejected {
		c.accepted++
	}
	return !c.rejected
}

// Forget stops counting an admitted call that has ended, and that would be safe to repeat.
func (c *Conn) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.accepted--
}

// Drain makes the client start no further call on the connection, before it gets the next response.
func (c *Conn) Drain() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.goAway = true
}

// DrainNow is like Drain, but does not wait for a response. It blocks while the client does not read.
func (c *Conn) DrainNow() {
	c.Drain()
	_, _ = c.Write(nil) // the server notices a broken connection too
}

// reject is like Drain. If no admitted call is counted, it also makes the client repeat its open calls.
func (c *Conn) reject() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.goAway = true
	c.rejected = c.accepted == 0
}

// Write sends the server's output, and a GOAWAY that is due at the first place that allows it.
func (c *Conn) Write(data []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	written := 0
	for at := 0; ; at += c.follow(data[at:]) {
		if last, due := c.takeGoAway(); due {
			n, err := c.write(data[written:at])
			written += n
			if err == nil {
				err = http2.NewFramer(c.Conn, nil).WriteGoAway(last, http2.ErrCodeNo, nil)
			}
			if err != nil {
				return written, err
			}
		}
		if at == len(data) {
			n, err := c.write(data[written:])
			return written + n, err
		}
	}
}

func (c *Conn) write(data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	return c.Conn.Write(data)
}

// takeGoAway returns the last stream for a GOAWAY frame, if one must be sent at this place.
func (c *Conn) takeGoAway() (last uint32, due bool) {
	if !c.began || len(c.header) > 0 || c.payloadLeft > 0 || c.inBlock || c.closing {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	due = c.goAway
	c.goAway = false
	if c.rejected {
		return noStreams, due
	}
	return allStreams, due
}

// follow consumes data up to the end of the current frame header or payload, and returns that length.
func (c *Conn) follow(data []byte) int {
	c.began = true
	if c.payloadLeft > 0 {
		n := min(c.payloadLeft, len(data))
		c.payloadLeft -= n
		return n
	}
	n := min(frameHeaderBytes-len(c.header), len(data))
	c.header = append(c.header, data[:n]...)
	if len(c.header) < frameHeaderBytes {
		return n
	}
	frame := http2.FrameHeader{ // http2.ReadFrameHeader would allocate
		Length: binary.BigEndian.Uint32(c.header) >> 8, Type: http2.FrameType(c.header[3]), Flags: http2.Flags(c.header[4]),
	}
	c.header = c.header[:0]
	c.payloadLeft = int(frame.Length)
	c.closing = c.closing || frame.Type == http2.FrameGoAway
	if frame.Type == http2.FrameHeaders || frame.Type == http2.FrameContinuation {
		c.inBlock = !frame.Flags.Has(http2.FlagHeadersEndHeaders)
	}
	return n
}
