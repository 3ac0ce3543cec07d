package flags

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReusePort(t *testing.T) {
	t.Parallel()
	first, second := newServer(t), newServer(t)
	shared := "--listen-metrics-urls=http://" + first.host + ":12381"
	first.start(append(asFlags(first.urls()), shared, "--socket-reuse-port")...)
	first.awaitReady()
	require.Contains(t, second.refusal("holdfast", append(asFlags(second.urls()), shared)...), "the port is in use")
	second.start(append(asFlags(second.urls()), shared, "--socket-reuse-port")...)
	second.awaitReady()
}

// The server closes the connection of a client that does not answer its ping. By default it would wait
// two hours.
func TestKeepalive(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.start(append(asFlags(s.urls()), "--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=100ms")...)
	s.awaitReady()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(s.clientURL(), "http://"))
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
	const (
		preface  = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
		settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		ping     = "\x00\x00\x08\x06\x00\x00\x00\x00\x00"
	)
	_, err = io.WriteString(conn, preface+settings)
	require.NoError(t, err)
	received, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Contains(t, string(received), ping)
}
