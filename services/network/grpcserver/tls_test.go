package grpcserver

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// selfSigned returns a configuration that serves as both server and client.
func selfSigned(t *testing.T, protocols ...string) *tls.Config {
	t.Helper()
	pair, err := certs.SelfSigned(certs.Request{CommonName: "caller"})
	require.NoError(t, err)
	certificate, err := pair.TLS()
	require.NoError(t, err)
	return &tls.Config{
		Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, NextProtos: protocols,
	}
}

// serveTLS starts a server whose HTTP handler echoes the protocol, the caller and the request body.
func serveTLS(t *testing.T, config Config) (address string) {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", selfSigned(t, "h2", "http/1.1"))
	require.NoError(t, err)
	config.Logger = slog.New(slog.DiscardHandler)
	config.HTTP = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", r.Proto, r.TLS.PeerCertificates[0].Subject.CommonName, body)
	})
	s := New(config, l)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		s.Stop(context.WithoutCancel(t.Context()))
		require.NoError(t, <-served)
	})
	return l.Addr().String()
}

func TestGRPCOverTLS(t *testing.T) {
	peers := make(chan *peer.Peer, 1)
	address := serveTLS(t, Config{Unary: []grpc.UnaryServerInterceptor{
		func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			p, _ := peer.FromContext(ctx)
			peers <- p
			return handler(ctx, request)
		},
	}})
	for _, protocols := range [][]string{{"h2"}, {"h2", "http/1.1"}, {"http/1.1", "h2"}} {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(selfSigned(t, protocols...))))
		require.NoError(t, err)
		_, err = healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		require.NoError(t, err, protocols)
		require.Equal(t, "caller", (<-peers).AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0].Subject.CommonName)
		require.NoError(t, conn.Close())
	}
}

func TestHTTPOverTLS(t *testing.T) {
	address := serveTLS(t, Config{})
	large := strings.Repeat("x", 2*connWindow) // needs flow control
	for _, c := range []struct {
		http1, http2 bool
		want         string
	}{{true, false, "HTTP/1.1"}, {true, true, "HTTP/2.0"}, {false, true, "HTTP/2.0"}} {
		transport := &http.Transport{TLSClientConfig: selfSigned(t), Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP1(c.http1)
		transport.Protocols.SetHTTP2(c.http2)
		for _, body := range []string{large, "small", large} {
			response, err := (&http.Client{Transport: transport}).Post("https://"+address, "text/plain", strings.NewReader(body))
			require.NoError(t, err)
			got, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.True(t, string(got) == c.want+" caller "+body, "%+v: %.30s", c, got) //nolint:testifylint // Equal would print megabytes
		}
		transport.CloseIdleConnections()
	}
}

// setupKind identifies a kind of frame that concerns the whole connection.
type setupKind struct {
	kind http2.FrameType
	ack  bool
}

// rawClient is an HTTP/2 client that counts the connection-level frames it receives.
type rawClient struct {
	*http2.Framer
	t       *testing.T
	block   bytes.Buffer
	encoder *hpack.Encoder
	setup   map[setupKind]int
}

func newRawClient(t *testing.T, conn net.Conn) *rawClient {
	t.Helper()
	c := &rawClient{Framer: http2.NewFramer(conn, conn), t: t, setup: map[setupKind]int{}}
	c.encoder, c.ReadMetaHeaders = hpack.NewEncoder(&c.block), hpack.NewDecoder(4096, nil)
	_, err := io.WriteString(conn, preface)
	require.NoError(t, err)
	require.NoError(t, c.WriteSettings())
	return c
}

// await reads frames, and acknowledges settings, until one of the given type arrives.
func (c *rawClient) await(kind http2.FrameType) http2.Frame {
	for {
		f, err := c.ReadFrame()
		require.NoError(c.t, err)
		header := f.Header()
		if header.Type == kind {
			return f
		}
		key := setupKind{header.Type, header.Flags.Has(http2.FlagSettingsAck)}
		if header.StreamID == 0 {
			c.setup[key]++
		}
		if key == (setupKind{kind: http2.FrameSettings}) {
			require.NoError(c.t, c.WriteSettingsAck())
		}
	}
}

// encode returns the header block of the next request.
func (c *rawClient) encode(contentType string) []byte {
	c.block.Reset()
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "https"}, {":authority", "a"}, {":path", "/a/b"}, {"content-type", contentType}} {
		require.NoError(c.t, c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}))
	}
	return c.block.Bytes()
}

// request sends a request whose headers span two frames, and returns the response's headers.
func (c *rawClient) request(stream uint32, contentType string) *http2.MetaHeadersFrame {
	block := c.encode(contentType)
	require.NoError(c.t, c.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block[:2], EndStream: true}))
	require.NoError(c.t, c.WriteContinuation(stream, true, block[2:]))
	return c.await(http2.FrameHeaders).(*http2.MetaHeadersFrame)
}

// A browser opens a connection before it has a request, and curl sends its request at once. Strict
// clients fail on a second acknowledgement of their settings.
func TestTheConnectionIsSetUpOnce(t *testing.T) {
	address := serveTLS(t, Config{})
	for round := range 40 {
		conn, err := tls.Dial("tcp", address, selfSigned(t, "h2"))
		require.NoError(t, err)
		c := newRawClient(t, conn)
		if round%2 == 0 {
			require.NoError(t, c.WritePing(false, [8]byte{}))
			c.await(http2.FramePing)
		}
		require.Equal(t, "200", c.request(1, "text/plain").PseudoValue("status"))
		require.Equal(t, "200", c.request(3, "text/plain").PseudoValue("status"))
		require.Equal(t, map[setupKind]int{
			{kind: http2.FrameSettings}: 1, {kind: http2.FrameSettings, ack: true}: 1, {kind: http2.FrameWindowUpdate}: 1,
		}, c.setup)
		require.NoError(t, conn.Close())
	}
}

// pipeMux returns a mux to which dial adds TLS connections that work in a synctest bubble.
func pipeMux(t *testing.T, log io.Writer) (m *mux, dial func() net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	m, config := newMux(slog.New(slog.NewTextHandler(log, nil)), l), selfSigned(t)
	t.Cleanup(func() { m.close(); m.pending.Wait() })
	return m, func() net.Conn {
		client, server := net.Pipe()
		m.admit(tls.Server(server, config))
		return client
	}
}

// CVE-2026-73500.
func TestHandshakesAreLimited(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var log bytes.Buffer
		m, dial := pipeMux(t, &log)
		m.sniffsMax = 2
		began := time.Now()
		oldest, silent, slow := dial(), dial(), dial()
		_, err := slow.Write([]byte{22, 3, 1}) // the start of a TLS record
		require.NoError(t, err)
		for i, conn := range []net.Conn{oldest, silent, slow} {
			_, err := conn.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, min(time.Duration(i), 1)*handshakeTimeout, time.Since(began))
		}
		m.pending.Wait()
		require.Equal(t, 1, strings.Count(log.String(), "deadline exceeded"), "a repeated cause is logged once: %s", &log)
	})
}
