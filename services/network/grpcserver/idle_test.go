package grpcserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// pipes is a listener whose connections work in simulated time.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p *pipes) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// servePipes starts a server with four slots, with TLS if config is not nil. A request for /slow takes an hour.
// dial returns once the server has accepted the connection.
func servePipes(t *testing.T, config *tls.Config) (dial func() net.Conn) {
	t.Helper()
	logger, p := slog.New(slog.DiscardHandler), &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	l := newFiles(logger, 6).forClients(p)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	s := New(Config{Logger: logger, HTTP: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			time.Sleep(time.Hour)
		}
	})}, l)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		s.Stop(context.WithoutCancel(t.Context()))
		require.NoError(t, <-served)
	})
	return func() net.Conn {
		client, server := net.Pipe()
		t.Cleanup(func() { _ = client.Close() })
		p.conns <- server
		return client
	}
}

func get(conn net.Conn, path string) error {
	if _, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func TestIdleConnectionsStayOpen(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dialTLS := servePipes(t, selfSigned(t, "h2", "http/1.1"))
		plain, secure := servePipes(t, nil)(), tls.Client(dialTLS(), selfSigned(t, "http/1.1"))
		require.NoError(t, secure.Handshake())
		multiplexed, err := (&http.Transport{
			TLSClientConfig: selfSigned(t, "h2"), ForceAttemptHTTP2: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return dialTLS(), nil },
		}).NewClientConn(t.Context(), "https", "a:443")
		require.NoError(t, err)
		for range 2 {
			time.Sleep(time.Hour)
			require.NoError(t, get(plain, "/"))
			require.NoError(t, get(secure, "/"))
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://a/", nil)
			require.NoError(t, err)
			response, err := multiplexed.RoundTrip(request)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, 2, response.ProtoMajor)
		}
	})
}

func TestABegunRequestMustContinue(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dial := servePipes(t, nil)
		for _, start := range []string{"GET / HTTP/1.1\r\n", "PRI", preface} {
			conn, began := dial(), time.Now()
			_, err := io.WriteString(conn, start)
			require.NoError(t, err)
			_, err = io.ReadAll(conn)
			require.NoError(t, err)
			require.Equal(t, httpHeaderWithin, time.Since(began), start)
		}
	})
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dial := servePipes(t, nil)
		busy, answered := dial(), make(chan error, 1)
		go func() { answered <- get(busy, "/slow") }()
		silent := dial()
		time.Sleep(time.Second)
		older := dial()
		require.NoError(t, get(older, "/"))
		time.Sleep(time.Second)
		newer := dial()
		require.NoError(t, get(newer, "/"))

		require.NoError(t, get(dial(), "/")) // takes the silent one's slot, and the listener then needs another
		time.Sleep(time.Minute)
		require.Error(t, get(silent, "/"))
		require.Error(t, get(older, "/"))
		require.NoError(t, get(newer, "/"))
		require.NoError(t, <-answered)
	})
}
