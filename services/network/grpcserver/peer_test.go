package grpcserver

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	defaultWindow = 1<<16 - 1
	frameBytes    = 16 << 10
)

// h2Peer is an HTTP/2 client that sends nothing by itself, not even credit. It fails the test if the server exceeds a
// window, corrupts the header table or reports a connection error.
type h2Peer struct {
	t          *testing.T
	mirror     *mirror
	transport  net.Conn // below TLS
	framer     *http2.Framer
	block      bytes.Buffer
	encoder    *hpack.Encoder
	goroutines int // before the connection

	mu      sync.Mutex
	resumed sync.Cond
	stalled bool // the peer does not read
	streams []*h2Stream
	// sendWindow and receiveWindow are those of the connection, and streamWindow is the initial one for receiving.
	sendWindow, receiveWindow, streamWindow int
	pings                                   int      // without an answer
	tableSizes                              []uint32 // of the SETTINGS frames without an acknowledgement
	serverPing                              *[8]byte
}

// h2Stream is the peer's record of a request.
type h2Stream struct {
	id                        uint32
	body, received            []byte
	sent                      int
	sendWindow, receiveWindow int
	status, tag               string
	closed, cancelled         bool // by the peer
	ended                     bool // the response is complete
	reset                     *http2.ErrCode
}

func (m *mirror) newPeer() *h2Peer {
	synctest.Wait()
	p := &h2Peer{
		t: m.t, mirror: m, goroutines: runtime.NumGoroutine(), transport: m.dial(),
		sendWindow: defaultWindow, receiveWindow: defaultWindow, streamWindow: defaultWindow,
	}
	require.NoError(p.t, p.transport.SetWriteDeadline(time.Now().Add(time.Hour))) // a server that stops reading fails the test
	conn := tls.Client(p.transport, selfSigned(p.t, "h2"))
	p.framer, p.encoder, p.resumed.L = http2.NewFramer(conn, conn), hpack.NewEncoder(&p.block), &p.mu
	p.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err := io.WriteString(conn, preface)
	require.NoError(p.t, err)
	p.settings(0, 4096)
	go p.read()
	p.t.Cleanup(func() { p.stall(false) })
	synctest.Wait()
	require.NoError(p.t, p.framer.WriteSettingsAck())
	return p
}

func (p *h2Peer) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *h2Peer) stall(stalled bool) {
	p.locked(func() { p.stalled = stalled })
	p.resumed.Broadcast()
}

func (p *h2Peer) read() {
	for f, err := p.framer.ReadFrame(); ; f, err = p.framer.ReadFrame() {
		if err != nil {
			assert.NotErrorAs(p.t, err, new(http2.ConnectionError))
			assert.NotErrorAs(p.t, err, new(http2.StreamError))
			return
		}
		p.locked(func() {
			if id := f.Header().StreamID; id == 0 {
				p.onConnection(f)
			} else {
				p.onStream(p.streams[id/2], f)
			}
			for p.stalled {
				p.resumed.Wait()
			}
		})
	}
}

func (p *h2Peer) onConnection(frame http2.Frame) {
	switch f := frame.(type) {
	case *http2.WindowUpdateFrame:
		p.sendWindow += int(f.Increment)
		assert.LessOrEqual(p.t, p.sendWindow, connWindow)
	case *http2.PingFrame:
		if f.IsAck() {
			p.pings--
		} else {
			p.serverPing = new(f.Data)
		}
	case *http2.SettingsFrame:
		if f.IsAck() && assert.NotEmpty(p.t, p.tableSizes) {
			p.framer.ReadMetaHeaders.SetAllowedMaxDynamicTableSize(p.tableSizes[0])
			p.tableSizes = p.tableSizes[1:]
		}
	case *http2.GoAwayFrame:
		assert.Equal(p.t, http2.ErrCodeNo, f.ErrCode, "%s", f.DebugData())
	}
}

func (p *h2Peer) onStream(s *h2Stream, frame http2.Frame) {
	switch f := frame.(type) {
	case *http2.WindowUpdateFrame:
		s.sendWindow += int(f.Increment)
	case *http2.RSTStreamFrame:
		if s.reset == nil {
			s.reset = new(f.ErrCode)
		}
	case *http2.MetaHeadersFrame:
		assert.False(p.t, s.ended || s.reset != nil, "stream %d has ended", s.id)
		if s.ended = f.StreamEnded(); s.status == "" {
			s.status = f.PseudoValue("status")
		}
		for _, field := range f.RegularFields() {
			if field.Name == "tag" {
				s.tag = field.Value
			}
		}
	case *http2.DataFrame:
		assert.False(p.t, s.ended || s.reset != nil || s.status == "", "stream %d is not open", s.id)
		s.received, s.ended = append(s.received, f.Data()...), f.StreamEnded()
		p.receiveWindow, s.receiveWindow = p.receiveWindow-len(f.Data()), s.receiveWindow-len(f.Data())
		assert.GreaterOrEqual(p.t, min(p.receiveWindow, s.receiveWindow), 0, "stream %d exceeds a window", s.id)
	}
}

// settings enlarges the window of all streams, and sets the size of the table for responses.
func (p *h2Peer) settings(growth int, tableSize uint32) {
	p.locked(func() {
		p.streamWindow, p.tableSizes = p.streamWindow+growth, append(p.tableSizes, tableSize)
		for _, s := range p.streams {
			s.receiveWindow += growth
		}
	})
	require.NoError(p.t, p.framer.WriteSettings(
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(p.streamWindow)}, http2.Setting{ID: http2.SettingHeaderTableSize, Val: tableSize}))
}

func (p *h2Peer) ping() {
	p.locked(func() { p.pings++ })
	require.NoError(p.t, p.framer.WritePing(false, [8]byte{}))
}

// grant gives credit for a stream, or for the connection if s is nil.
func (p *h2Peer) grant(s *h2Stream, credit int) {
	id, window := uint32(0), &p.receiveWindow
	if s != nil {
		id, window = s.id, &s.receiveWindow
	}
	p.locked(func() { *window += credit })
	require.NoError(p.t, p.framer.WriteWindowUpdate(id, uint32(credit)))
}

// open begins a POST request. The further header fields are pairs of a name and a value.
func (p *h2Peer) open(path, contentType string, body []byte, fields ...string) *h2Stream {
	s := &h2Stream{id: uint32(2*len(p.streams) + 1), body: body, sendWindow: streamWindow, receiveWindow: p.streamWindow}
	p.locked(func() { p.streams = append(p.streams, s) })
	request := []string{":method", "POST", ":scheme", "https", ":authority", "a", ":path", path}
	p.headers(s, false, append(append(request, fields...), "content-type", contentType)...)
	return s
}

func (p *h2Peer) headers(s *h2Stream, last bool, fields ...string) {
	for i := 0; i < len(fields); i += 2 {
		require.NoError(p.t, p.encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]}))
	}
	first := p.block.Next(frameBytes)
	require.NoError(p.t, p.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: s.id, BlockFragment: first, EndStream: last, EndHeaders: p.block.Len() == 0}))
	for p.block.Len() > 0 {
		next := p.block.Next(frameBytes)
		require.NoError(p.t, p.framer.WriteContinuation(s.id, p.block.Len() == 0, next))
	}
}

// send sends up to limit bytes of the body, as far as the windows allow, and returns how many.
func (p *h2Peer) send(s *h2Stream, limit int) (total int) {
	for {
		var n int
		p.locked(func() {
			n = min(limit-total, len(s.body)-s.sent, frameBytes, p.sendWindow, s.sendWindow)
			p.sendWindow, s.sendWindow = p.sendWindow-n, s.sendWindow-n
		})
		if n == 0 {
			return total
		}
		require.NoError(p.t, p.framer.WriteData(s.id, false, s.body[s.sent:][:n]))
		s.sent, total = s.sent+n, total+n
	}
}

// upload sends as much of the body as the server accepts.
func (p *h2Peer) upload(s *h2Stream) {
	for synctest.Wait(); p.send(s, len(s.body)) > 0; {
		synctest.Wait()
	}
}

// end closes the peer's side of a stream.
func (p *h2Peer) end(s *h2Stream) {
	s.closed = true
	require.NoError(p.t, p.framer.WriteData(s.id, true, nil))
}

// call makes a request whose response has all the credit that it needs.
func (p *h2Peer) call(path, contentType string, body []byte, fields ...string) *h2Stream {
	s := p.open(path, contentType, body, fields...)
	p.grant(s, len(body)+1)
	p.grant(nil, len(body)+1)
	p.upload(s)
	p.end(s)
	synctest.Wait()
	return s
}

// requireEcho checks that the server has returned the whole body.
func (p *h2Peer) requireEcho(s *h2Stream) {
	p.t.Helper()
	require.True(p.t, s.ended && s.status == "200" && bytes.Equal(s.body, s.received),
		"stream %d: status %q, reset %v, sent %d and received %d of %d bytes", s.id, s.status, s.reset, s.sent, len(s.received), len(s.body))
}

// disconnect closes the connection abruptly, and checks that the server keeps neither it nor a goroutine.
func (p *h2Peer) disconnect() {
	p.t.Helper()
	require.NoError(p.t, p.transport.Close())
	p.stall(false)
	synctest.Wait()
	require.Zero(p.t, p.mirror.conns.Load(), "open connections")
	require.LessOrEqual(p.t, runtime.NumGoroutine(), p.goroutines, "goroutines")
}
