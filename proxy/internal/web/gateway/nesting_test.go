package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/web/gateway"
)

const (
	// depthMax is the limit in the manual.
	depthMax  = 1000
	tooDeep   = "nested more than 1000 levels deep"
	ioTimeout = 10 * time.Second
)

// eachTooDeep runs a test for each kind of route, with requests that end at the bracket which passes the limit.
func eachTooDeep(t *testing.T, test func(t *testing.T, address, path, request string)) {
	t.Helper()
	admit := func(_ context.Context, _ int64, receive func() (int64, error)) (func(), error) {
		_, err := receive()
		return func() {}, err
	}
	config := gateway.Config{Conn: accepting{}, RequestBytesMax: 1 << 20, Admit: admit}
	handler, err := gateway.New(t.Context(), config, http.NotFoundHandler())
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	for _, path := range []string{"/v3/kv/txn", "/v3/auth/authenticate", "/v3/watch", "/v3beta/lease/keepalive"} {
		for name, request := range map[string]string{
			"arrays":       `{"x":` + strings.Repeat("[", depthMax),
			"objects":      strings.Repeat(`{"x":`, depthMax) + "{",
			"known fields": strings.Repeat(`{"success":[{"request_txn":`, depthMax/3) + `{"success":[`,
			"no object":    strings.Repeat("[", depthMax+1),
		} {
			t.Run(path[1:]+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, server.Listener.Addr().String(), path, request)
			})
		}
	}
}

func TestAnUnfinishedBodyIsRefusedAtTheDepthLimit(t *testing.T) {
	eachTooDeep(t, func(t *testing.T, address, path, request string) {
		for _, framing := range []string{
			"Content-Length: 20000\r\n\r\n",
			"Content-Length: 200000\r\n\r\n", // waits for memory
			"Transfer-Encoding: chunked\r\n\r\n" + fmt.Sprintf("%x\r\n", len(request)),
		} {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
			require.NoError(t, err)
			defer conn.Close()
			require.NoError(t, conn.SetDeadline(time.Now().Add(ioTimeout)))
			_, err = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: a\r\n%s%s\r\n", path, framing, request)
			require.NoError(t, err)
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			require.NoError(t, err, framing)
			body, err := io.ReadAll(response.Body)
			require.NoError(t, err, framing)
			require.NoError(t, response.Body.Close())
			require.Equal(t, http.StatusBadRequest, response.StatusCode, framing)
			require.Contains(t, string(body), tooDeep, framing)
		}
	})
}

func TestAnUnfinishedWebSocketMessageIsRefusedAtTheDepthLimit(t *testing.T) {
	eachTooDeep(t, func(t *testing.T, address, path, request string) {
		const frameBytes = 100
		conn, response, err := (&websocket.Dialer{WriteBufferSize: frameBytes}).Dial("ws://"+address+path, nil)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		defer conn.Close()
		message, err := conn.NextWriter(websocket.TextMessage)
		require.NoError(t, err)
		_, _ = io.WriteString(message, request+strings.Repeat(" ", 2*frameBytes)) // the server may have closed
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(ioTimeout)))
		_, reply, err := conn.ReadMessage()
		require.NoError(t, err)
		require.Contains(t, string(reply), tooDeep)
	})
}

func TestARequestAtTheDepthLimitIsAccepted(t *testing.T) {
	for _, body := range []string{
		`{"x":` + strings.Repeat("[", depthMax-1) + strings.Repeat("]", depthMax-1) + "}",
		string(nested(depthMax / 3)),
		`{"x":"\"` + strings.Repeat("[{", depthMax) + `"}`,
	} {
		response := post(newGateway(t), "/v3/kv/txn", []byte(body))
		require.Equal(t, http.StatusOK, response.Code, "%.60s: %s", body, response.Body)
	}
}
