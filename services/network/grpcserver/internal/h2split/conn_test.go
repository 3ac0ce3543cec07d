package h2split

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// scripted is a client that sends fixed bytes and records what it gets.
type scripted struct {
	net.Conn
	input  io.Reader
	output bytes.Buffer
}

func (c *scripted) Read(p []byte) (int, error)  { return c.input.Read(p) }
func (c *scripted) Write(p []byte) (int, error) { return c.output.Write(p) }
func (c *scripted) Close() error                { return nil }

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// requests returns the frames of one request for each content type, after some for the connection.
func requests(contentTypes ...string) []byte {
	var block, frames bytes.Buffer
	encoder, framer := hpack.NewEncoder(&block), http2.NewFramer(&frames, nil)
	_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 9})
	_ = framer.WriteWindowUpdate(0, 1)
	for i, contentType := range contentTypes {
		id := uint32(2*i + 1)
		_ = encoder.WriteField(hpack.HeaderField{Name: "content-type", Value: contentType})
		if i%2 == 0 {
			_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Next(99), EndHeaders: true, PadLength: 1})
		} else {
			_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Next(3)})
			_ = framer.WriteContinuation(id, true, block.Next(99))
		}
		_ = framer.WriteData(id, true, []byte("body"))
		_ = framer.WritePing(true, [8]byte{})
	}
	return frames.Bytes()
}

// split returns what each server reads if the client sends these frames, at most size bytes at a time.
func split(frames []byte, size int) (toGRPC, toHTTP []byte) {
	input, httpSide := bytes.NewReader(append([]byte(http2.ClientPreface), frames...)), io.Reader(nil)
	c := New(&scripted{input: readerFunc(func(p []byte) (int, error) { return input.Read(p[:min(len(p), size)]) })}, Config{
		ReceiveWindow: 1 << 30, Idle: func(bool) {}, ServeHTTP: func(side net.Conn) { httpSide = side },
	})
	if toGRPC, _ = io.ReadAll(c); httpSide != nil {
		toHTTP, _ = io.ReadAll(httpSide)
	}
	return toGRPC, toHTTP
}

// opened returns whether each stream that a server's input opens is a gRPC call.
func opened(t *testing.T, input []byte) (calls []bool) {
	t.Helper()
	var s streams
	d := newHeaderDecoder()
	for unit, rest := cutUnit(bytes.TrimPrefix(input, []byte(http2.ClientPreface))); unit != nil; unit, rest = cutUnit(rest) {
		if unit.kind() == http2.FrameHeaders {
			require.NoError(t, d.decode(unit))
			if s.isNew(unit.stream()) && s.open(unit.stream()) {
				calls = append(calls, d.grpc)
			}
		}
	}
	return calls
}

func TestEachServerGetsItsRequests(t *testing.T) {
	const call, plain = "application/grpc+proto", "application/json"
	for size := 1; size < 200; size++ {
		frames := requests(call, call, call)
		toGRPC, toHTTP := split(frames, size)
		require.Equal(t, http2.ClientPreface+string(frames), string(toGRPC))
		require.Empty(t, toHTTP)

		toGRPC, toHTTP = split(requests(call, plain, call, call, plain), size)
		require.Equal(t, []bool{true, true, true}, opened(t, toGRPC))
		require.Equal(t, []bool{false, false}, opened(t, toHTTP))
		require.Equal(t, 2, bytes.Count(toHTTP, []byte("body")))
	}
}

// Whatever a client sends, each server can decode its header blocks and gets no request of the other.
func FuzzRead(f *testing.F) {
	f.Add(requests("application/grpc", "application/json", "application/grpc"), uint8(200))
	f.Add(requests("text/plain", "application/grpc", "text/plain"), uint8(6))
	f.Fuzz(func(t *testing.T, frames []byte, size uint8) {
		toGRPC, toHTTP := split(frames, int(size)+1)
		if toHTTP == nil {
			sent := append([]byte(http2.ClientPreface), frames...)
			for i, b := range toGRPC {
				require.True(t, b == sent[i] || b == hiddenType && sent[i] == byte(http2.FramePing), "only pings are changed")
			}
		}
		require.NotContains(t, opened(t, toHTTP), true)
		require.NotContains(t, opened(t, toGRPC), false)
	})
}

func TestHeaderBlocksAreBounded(t *testing.T) {
	first := putFrame(nil, http2.FrameHeaders, 0, 1, nil)
	endless := bytes.Repeat(putFrame(nil, http2.FrameContinuation, 0, 1, nil), blockBytesMax/frameHeaderBytes)
	_, err := io.ReadAll(New(&scripted{input: bytes.NewReader(slices.Concat([]byte(http2.ClientPreface), first, endless))}, Config{}))
	require.ErrorIs(t, err, errMalformed)

	var expanding bytes.Buffer
	for encoder := hpack.NewEncoder(&expanding); expanding.Len() < FrameBytesMax/2; {
		require.NoError(t, encoder.WriteField(hpack.HeaderField{Name: "a", Value: string(make([]byte, 4000))}))
	}
	d := newHeaderDecoder()
	require.NoError(t, d.decode(putHeaders(nil, first, expanding.Bytes())))
	require.Equal(t, tooLargeRequest(), d.fields)
}

func TestABodyEndsWithItsStream(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var err error
	Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, err = io.ReadAll(r.Body) })).
		ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader("buffered")))
	require.ErrorIs(t, err, context.Canceled)
}

// gRPC flushes its buffer when that is full, wherever in a frame that is.
func TestOutputInPartsIsUnchanged(t *testing.T) {
	frames, client := requests("a", "b", "c"), &scripted{}
	c := New(client, Config{})
	_, err := io.Copy(c, iotest.OneByteReader(bytes.NewReader(frames)))
	require.NoError(t, err)
	require.Equal(t, frames, client.output.Bytes())
	require.EqualValues(t, initialWindow-3*len("body"), c.window.send)
}

// nghttp2 applies its own settings, such as a larger window, only when they are acknowledged.
func TestAResponseWaitsForTheSettingsAcknowledgement(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		input, open := io.Pipe()
		defer open.Close()
		client := &scripted{input: io.MultiReader(bytes.NewReader(append([]byte(http2.ClientPreface), requests("a")...)), input)}
		response, ack := putFrame(nil, http2.FrameData, 0, 1, []byte("x")), putFrame(nil, http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
		c := New(client, Config{ReceiveWindow: initialWindow + 1, Idle: func(bool) {}, ServeHTTP: func(side net.Conn) {
			go func() { _, _ = side.Write(response) }()
		}})
		_, err := c.Read(make([]byte, 1000))
		require.NoError(t, err)
		synctest.Wait()
		_, err = c.Write(ack)
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, append(ack, response...), client.output.Bytes())
	})
}

// wrapping gives gRPC the connections of a TLS listener, through New if split is true.
type wrapping struct {
	net.Listener
	split bool
}

func (l wrapping) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil && l.split {
		c = New(c, Config{})
	}
	return c, err
}

// BenchmarkGRPC reports the CPU time of a client and a server for a small call with a deadline, over TLS.
func BenchmarkGRPC(b *testing.B) {
	pair, err := certs.SelfSigned(certs.Request{})
	require.NoError(b, err)
	certificate, err := pair.TLS()
	require.NoError(b, err)
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	for _, name := range []string{"direct", "split"} {
		b.Run(name, func(b *testing.B) {
			l, err := tls.Listen("tcp", "127.0.0.1:0", config)
			require.NoError(b, err)
			server := grpc.NewServer(grpc.StaticConnWindowSize(4 << 20))
			healthpb.RegisterHealthServer(server, health.NewServer())
			go func() { _ = server.Serve(wrapping{l, name == "split"}) }()
			defer server.Stop()
			conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
			require.NoError(b, err)
			defer conn.Close()
			client, before := healthpb.NewHealthClient(conn), cpuTime(b)
			b.ReportAllocs()
			b.SetParallelism(16)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
					if _, err := client.Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
						b.Error(err)
					}
					cancel()
				}
			})
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
}

func cpuTime(b *testing.B) int64 {
	b.Helper()
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Utime.Nano() + usage.Stime.Nano()
}
