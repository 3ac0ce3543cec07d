package grpcserver

import (
	"net"
	"time"

	"github.com/holdfastdb/holdfast/services/network/grpcserver/internal/h2split"
)

// preface is what every HTTP/2 client sends first (RFC 9113, section 3.4).
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// sniffsMax is the maximum number of connections in the TLS handshake or in protocol detection. Each
// further connection evicts the oldest.
const sniffsMax = 4096

// sniff reads from c until it can report whether the client uses HTTP/2. An HTTP/1 method differs
// from the preface within three bytes. For HTTP/2 it also reads the whole first frame, because gRPC
// would wait for that frame indefinitely and cannot stop while it waits. The returned connection
// replays the bytes that were read. The wait for the first byte has no limit, because load balancers
// open connections in advance.
func sniff(c net.Conn) (conn *replayed, http2 bool, err error) {
	buf := make([]byte, 0, len(preface))
	for len(buf) < len(preface) {
		n, err := c.Read(buf[len(buf):cap(buf)])
		if err == nil && len(buf) == 0 {
			err = c.SetReadDeadline(time.Now().Add(httpHeaderWithin))
		}
		buf = buf[:len(buf)+n]
		if string(buf) != preface[:len(buf)] {
			break
		}
		if err != nil {
			return nil, false, err
		}
	}
	if http2 = string(buf) == preface; http2 {
		if buf, err = h2split.AppendFrame(buf, c); err != nil {
			return nil, false, err
		}
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return nil, false, err
	}
	return &replayed{Conn: c, head: buf}, http2, nil
}

// startOptionalTLS adds TLS to c if its listener leaves the choice to the client and c begins with a TLS
// handshake.
func startOptionalTLS(l net.Listener, c net.Conn) net.Conn {
	const handshakeRecord = 0x16 // RFC 8446, section 5.1; no HTTP request starts with it
	optional, ok := l.(interface{ StartTLS(net.Conn) net.Conn })
	if !ok {
		return c
	}
	first := make([]byte, 1)
	n, _ := c.Read(first) // the next read fails too
	conn := &replayed{Conn: c, head: first[:n]}
	if first[0] == handshakeRecord {
		return optional.StartTLS(conn)
	}
	return conn
}

// replayed is a connection whose first bytes, head, have already been read. It does not support
// concurrent reads.
type replayed struct {
	net.Conn
	head []byte
}

// NetConn returns the wrapped connection.
func (r *replayed) NetConn() net.Conn { return r.Conn }

// Read returns the bytes of head before it reads from the connection.
func (r *replayed) Read(p []byte) (int, error) {
	if len(r.head) == 0 {
		return r.Conn.Read(p)
	}
	n := copy(p, r.head)
	r.head = r.head[n:]
	if len(r.head) == 0 {
		r.head = nil
	}
	return n, nil
}
