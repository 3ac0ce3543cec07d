package grpcserver

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

const (
	grpcType = "application/grpc"
	jsonType = "application/json"

	downloadBytes = 1 << 20
)

// mirror is a TLS server in memory with four slots. Over both gRPC and HTTP, it returns a request's
// header "tag" and streams its body back.
type mirror struct {
	*Server
	t        *testing.T
	listener *bufconn.Listener
	ended    chan struct{} // receives when a request for /watch has ended
	conns    atomic.Int32  // accepted and not closed
}

// countingListener counts its open connections.
type countingListener struct {
	net.Listener
	open *atomic.Int32
}

type countedConn struct {
	net.Conn
	closed func()
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.open.Add(1)
	return &countedConn{c, sync.OnceFunc(func() { l.open.Add(-1) })}, nil
}

func (c *countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func newMirror(t *testing.T, config Config) *mirror {
	t.Helper()
	m := &mirror{t: t, listener: bufconn.Listen(64 << 10), ended: make(chan struct{}, 1)}
	config.Logger, config.HTTP = slog.New(slog.DiscardHandler), m
	config.Options = []grpc.ServerOption{grpc.UnknownServiceHandler(mirrorGRPC)}
	config.RecvBytesMax = 4 * connWindow
	m.Server = New(config, tls.NewListener(newFiles(config.Logger, 6).forClients(countingListener{m.listener, &m.conns}), selfSigned(t, "h2")))
	served := make(chan error, 1)
	go func() { served <- m.Serve() }()
	t.Cleanup(func() {
		m.Stop(context.WithoutCancel(t.Context()))
		require.NoError(t, <-served)
	})
	return m
}

func (m *mirror) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Tag", r.Header.Get("Tag"))
	switch r.URL.Path {
	case "/close":
		w.Header().Set("Connection", "close")
		switch r.Header.Get("Tag") {
		case "status":
			w.WriteHeader(http.StatusBadRequest)
		case "write":
			_, _ = w.Write([]byte("body"))
		case "flush":
			_ = http.NewResponseController(w).Flush()
		case "panic":
			panic(http.ErrAbortHandler)
		}
		return
	case "/hang":
		<-r.Context().Done()
		return
	case "/drain/b":
		_ = http.NewResponseController(w).Flush()
		_, _ = io.Copy(io.Discard, r.Body)
		return
	case "/download":
		_, _ = w.Write(make([]byte, downloadBytes))
		return
	case "/ignore":
		return
	case "/watch":
		defer func() { m.ended <- struct{}{} }()
	}
	buffer := make([]byte, 40_000)
	for n, err := 0, error(nil); err == nil; {
		_ = http.NewResponseController(w).Flush()
		n, err = r.Body.Read(buffer)
		_, _ = w.Write(buffer[:n])
	}
}

func mirrorGRPC(_ any, stream grpc.ServerStream) error {
	err := stream.SendHeader(metadata.MD{"tag": metadata.ValueFromIncomingContext(stream.Context(), "tag")})
	for message := new(wrapperspb.BytesValue); err == nil && stream.RecvMsg(message) == nil; {
		err = stream.SendMsg(message)
	}
	return err
}

func (m *mirror) dial() net.Conn {
	conn, err := m.listener.Dial()
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// sharedClient is one HTTP/2 connection of Go's client, which fails if the server exceeds a window.
type sharedClient struct {
	*http.ClientConn
	t *testing.T
}

func (m *mirror) connect(config http.HTTP2Config) sharedClient {
	conn, err := (&http.Transport{
		TLSClientConfig: selfSigned(m.t, "h2"), ForceAttemptHTTP2: true, HTTP2: &config,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return m.dial(), nil },
	}).NewClientConn(m.t.Context(), "https", "a:443")
	require.NoError(m.t, err)
	return sharedClient{conn, m.t}
}

// message returns a gRPC message with size random bytes.
func message(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.Read(value)
	encoded, _ := proto.Marshal(wrapperspb.Bytes(value))
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(encoded))), encoded...)
}

func (c sharedClient) post(path, contentType, tag string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, "https://a"+path, body)
	if err != nil {
		return nil, err
	}
	request.Header = http.Header{"Content-Type": {contentType}, "Tag": {tag}}
	return c.RoundTrip(request)
}

// call checks that the server for contentType returns the tag and a body of about size bytes.
func (c sharedClient) call(contentType, tag string, size int) error {
	sent := message(size)
	response, err := c.post("/a/b", contentType, tag, bytes.NewReader(sent))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err == nil && (!bytes.Equal(sent, got) || response.Header.Get("Tag") != tag ||
		(response.Trailer.Get("Grpc-Status") == "0") != (contentType == grpcType)) {
		return fmt.Errorf("%s: sent %d bytes, got %d: %.300v", contentType, len(sent), len(got), response)
	}
	return err
}

// watch opens a stream. echo checks that it still works, and end cancels it.
func (c sharedClient) watch(contentType string) (echo func() error, end func()) {
	body, writer := io.Pipe()
	path := map[string]string{jsonType: "/watch", grpcType: "/a/b"}[contentType]
	response, err := c.post(path, contentType, "", body)
	require.NoError(c.t, err)
	end = func() { _, _ = response.Body.Close(), writer.Close() }
	c.t.Cleanup(end)
	return func() error {
		sent := message(10)
		_, _ = writer.Write(sent)
		_, err := io.ReadFull(response.Body, sent)
		return err
	}, end
}

func inBothOrders(t *testing.T, test func(t *testing.T, first, second string)) {
	t.Helper()
	for name, order := range map[string][2]string{"gRPC first": {grpcType, jsonType}, "JSON first": {jsonType, grpcType}} {
		t.Run(name, func(t *testing.T) { testutil.Simulate(t, func(t *testing.T) { test(t, order[0], order[1]) }) })
	}
}

func TestHeaderTablesStayInStep(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		m := newMirror(t, Config{})
		for _, table := range []int{4096, 100, 1} {
			c := m.connect(http.HTTP2Config{MaxDecoderHeaderTableSize: table, MaxEncoderHeaderTableSize: table})
			for i := range 100 {
				contentType, tag := first, strings.Repeat(fmt.Sprint(i%7), 100*(i%7))
				if i > 20 && i%3 == 0 {
					contentType = second
				}
				if i%10 == 9 {
					tag = strings.Repeat("~", 40_000) // needs CONTINUATION frames
				}
				require.NoError(t, c.call(contentType, tag, i), "table %d, call %d", table, i)
			}
		}
	})
}

func TestBothServersShareTheWindows(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		m := newMirror(t, Config{})
		for _, config := range []http.HTTP2Config{
			{}, {MaxReceiveBufferPerConnection: 64 << 10}, {MaxReceiveBufferPerConnection: 64 << 10, MaxReceiveBufferPerStream: 5000},
		} {
			c := m.connect(config)
			var calls errgroup.Group
			calls.Go(func() error { return c.call(first, "large", connWindow+1) })
			require.NoError(t, c.call(first, "", 100_000))
			calls.Go(func() error { return c.call(second, "large", connWindow+1) })
			for i := range 20 {
				calls.Go(func() error { return c.call([]string{first, second}[i%2], fmt.Sprint(i), i*7000) })
			}
			require.NoError(t, calls.Wait(), "%+v", config)
		}
	})
}

// The streams of a connection may belong to different clients of a load balancer.
func TestAPriorityDoesNotHoldUpOtherStreams(t *testing.T) {
	for name, priority := range map[string]string{"urgent": "u=0", "not incremental": "u=3", "background": "u=7, i"} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				c := newRawClient(t, tls.Client(newMirror(t, Config{}).dial(), selfSigned(t, "h2")))
				setStreamWindows := func(size uint32) {
					require.NoError(t, c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: size}))
				}
				setStreamWindows(0) // until both responses are queued
				require.NoError(t, c.WriteWindowUpdate(0, 2*downloadBytes))
				c.download(1, priority)
				c.download(3, "")
				synctest.Wait()
				setStreamWindows(downloadBytes)

				received := map[uint32]int{}
				for max(received[1], received[3]) < downloadBytes {
					frame := c.await(http2.FrameData).Header()
					received[frame.StreamID] += int(frame.Length)
				}
				require.InDelta(t, received[1], received[3], downloadBytes/10, "bytes by stream: %v", received)
			})
		})
	}
}

// download requests downloadBytes, and waits for the header of the response.
func (c *rawClient) download(stream uint32, priority string) {
	c.block.Reset()
	for _, field := range [][2]string{
		{":method", "GET"}, {":scheme", "https"}, {":authority", "a"}, {":path", "/download"}, {"priority", priority},
	} {
		if field[1] != "" {
			require.NoError(c.t, c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}))
		}
	}
	require.NoError(c.t, c.WriteHeaders(http2.HeadersFrameParam{
		StreamID: stream, BlockFragment: c.block.Bytes(), EndHeaders: true, EndStream: true,
	}))
	c.await(http2.FrameHeaders)
}

func TestUnreadBodiesReturnTheirCredit(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, body := newMirror(t, Config{}).connect(http.HTTP2Config{}), make([]byte, streamWindow)
		for range 100 {
			response, err := c.post("/ignore", jsonType, "", bytes.NewReader(body))
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
		}
		require.NoError(t, c.call(grpcType, "", connWindow))
	})
}

func TestStreamsAreCancelledSeparately(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		m := newMirror(t, Config{StreamsMax: 2})
		c := m.connect(http.HTTP2Config{})
		cancelled, cancel := c.watch(first)
		kept, _ := c.watch(second)
		require.NoError(t, cancelled())
		require.NoError(t, kept())
		cancel()
		synctest.Wait()
		require.Equal(t, first == jsonType, len(m.ended) == 1)
		require.NoError(t, kept())
		require.NoError(t, c.call(first, "", 1))
		require.NoError(t, c.Close())
		<-m.ended
	})
}

// gRPC alone disconnects a client that pings without a call.
func TestPingsKeepAnHTTPStreamAlive(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		m := newMirror(t, Config{KeepaliveInterval: time.Minute})
		echo, _ := m.connect(http.HTTP2Config{SendPingTimeout: 10 * time.Second}).watch(jsonType)
		time.Sleep(10 * time.Minute)
		require.NoError(t, echo())
	})
}

func TestStopWaitsForBothServers(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		m := newMirror(t, Config{GraceMax: time.Minute})
		c := m.connect(http.HTTP2Config{})
		short, end := c.watch(first)
		endless, _ := c.watch(second)
		stopped, began := make(chan struct{}), time.Now()
		go func() { m.Stop(t.Context()); close(stopped) }()
		time.Sleep(20 * time.Second)
		require.Error(t, c.call(jsonType, "", 1))
		require.NoError(t, short())
		end()
		time.Sleep(20 * time.Second)
		require.NoError(t, endless())
		<-stopped
		require.Equal(t, time.Minute, time.Since(began))
		require.Error(t, endless())
	})
}

func TestConnectionAgeAppliesToBothServers(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		c := newMirror(t, Config{ConnectionAgeMax: time.Minute, ConnectionGrace: time.Hour}).connect(http.HTTP2Config{})
		require.NoError(t, c.call(first, "", 1))
		echo, _ := c.watch(second)
		time.Sleep(time.Hour)
		require.Error(t, c.call(first, "", 1))
		require.NoError(t, echo())
		time.Sleep(2 * time.Minute)
		require.Error(t, echo())
	})
}

func TestOnlyIdleHTTPConnectionsMakeRoom(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		m := newMirror(t, Config{})
		busy, mixed, idle := m.connect(http.HTTP2Config{}), m.connect(http.HTTP2Config{}), m.connect(http.HTTP2Config{})
		require.NoError(t, busy.call(jsonType, "", 1))
		echo, _ := busy.watch(jsonType)
		require.NoError(t, mixed.call(jsonType, "", 1))
		require.NoError(t, mixed.call(grpcType, "", 1))
		require.NoError(t, idle.call(jsonType, "", 1))
		m.connect(http.HTTP2Config{})
		time.Sleep(time.Minute)
		require.Error(t, idle.call(jsonType, "", 1))
		require.NoError(t, mixed.call(jsonType, "", 1))
		require.NoError(t, echo())
	})
}

// Whatever follows requests of both kinds, the server neither panics nor hangs.
func FuzzSharedConnection(f *testing.F) {
	var frames bytes.Buffer
	framer := http2.NewFramer(&frames, nil)
	require.NoError(f, errors.Join(
		framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 3}, http2.Setting{ID: http2.SettingHeaderTableSize}),
		framer.WriteData(1, false, message(9)), framer.WriteDataPadded(3, true, message(9), []byte{0}), framer.WriteWindowUpdate(0, 5),
		framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 5, BlockFragment: []byte{0x82, 0x87, 0x84}, EndHeaders: true}),
		framer.WriteRSTStream(1, http2.ErrCodeCancel), framer.WritePing(false, [8]byte{}), framer.WriteGoAway(0, 0, nil),
	))
	f.Add(frames.Bytes())
	f.Fuzz(func(t *testing.T, frames []byte) {
		testutil.Simulate(t, func(t *testing.T) {
			m := newMirror(t, Config{})
			conn := tls.Client(m.dial(), selfSigned(t, "h2"))
			c := newRawClient(t, conn)
			c.open(1, jsonType)
			c.open(3, grpcType)
			go func() { _, _ = io.Copy(io.Discard, conn) }()
			_, _ = conn.Write(frames)
			synctest.Wait()
			require.NoError(t, m.connect(http.HTTP2Config{}).call(grpcType, "", 1))
		})
	})
}

// open begins a request, in a frame with padding and a priority.
func (c *rawClient) open(stream uint32, contentType string) {
	require.NoError(c.t, c.WriteHeaders(http2.HeadersFrameParam{
		StreamID: stream, BlockFragment: c.encode(contentType), EndHeaders: true, PadLength: 3, Priority: http2.PriorityParam{Weight: 1},
	}))
}

// HAProxy opens streams between the two GOAWAY frames, and retries only those above the last ID of the second.
func TestTheFinalGoAwayNamesTheLastServedStream(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		m := newMirror(t, Config{GraceMax: time.Minute})
		c := newRawClient(t, tls.Client(m.dial(), selfSigned(t, "h2")))
		c.open(1, first)
		c.await(http2.FrameHeaders)
		go m.Stop(t.Context())
		ping := c.await(http2.FramePing).(*http2.PingFrame).Data
		c.open(3, second)
		require.EqualValues(t, 3, c.await(http2.FrameHeaders).Header().StreamID)
		require.NoError(t, c.WritePing(true, ping))
		c.open(5, first)
		c.open(7, second)
		require.EqualValues(t, 3, c.await(http2.FrameGoAway).(*http2.GoAwayFrame).LastStreamID)
		began := time.Now()
		require.NoError(t, c.WriteData(1, true, nil))
		require.NoError(t, c.WriteData(3, true, nil))
		for f, err := c.ReadFrame(); err == nil; f, err = c.ReadFrame() {
			require.LessOrEqual(t, f.Header().StreamID, uint32(3))
		}
		require.Less(t, time.Since(began), 5*time.Second, "the connection closes when its streams have ended")
	})
}
