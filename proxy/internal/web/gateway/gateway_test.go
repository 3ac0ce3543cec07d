package gateway_test

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/web/gateway"
)

const requestBytesMax = 32 << 10

// accepting answers every unary call with an empty response, and refuses every stream.
type accepting struct{}

func (accepting) Invoke(context.Context, string, any, any, ...grpc.CallOption) error { return nil }

func (accepting) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, status.Error(codes.Unavailable, "opened")
}

func post(handler http.Handler, path string, body []byte) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
	return response
}

func newGateway(tb testing.TB) http.Handler {
	tb.Helper()
	handler, err := gateway.New(tb.Context(), gateway.Config{Conn: accepting{}, RequestBytesMax: requestBytesMax}, http.NotFoundHandler())
	require.NoError(tb, err)
	return handler
}

func nested(depth int) []byte {
	return []byte(strings.Repeat(`{"success":[{"request_txn":`, depth) + "{}" + strings.Repeat("}]}", depth))
}

func TestLimits(t *testing.T) {
	handler := newGateway(t)
	for _, c := range []struct {
		path string
		body []byte
		want int
	}{
		{"/v3/kv/txn", nested(128), http.StatusOK},
		{"/v3/kv/txn", nested(600), http.StatusBadRequest},
		{"/v3/kv/txn", []byte(`{"unknown":` + strings.Repeat("[", 2000) + strings.Repeat("]", 2000) + "}"), http.StatusBadRequest},
		{"/v3/kv/put", []byte(`{"value":"` + strings.Repeat("AAAA", requestBytesMax/3) + `"}`), http.StatusOK},
		{"/v3/kv/put", []byte(`{"value":"` + strings.Repeat("AAAA", requestBytesMax) + `"}`), http.StatusTooManyRequests},
		{"/v3/watch", bytes.Repeat([]byte(" "), 3*requestBytesMax), http.StatusTooManyRequests},
		{"/v3/watch", []byte(`{"create_request":1}`), http.StatusBadRequest},
	} {
		response := post(handler, c.path, c.body)
		require.Equal(t, c.want, response.Code, "%.60s: %s", c.body, response.Body)
	}
}

// FuzzBody checks that any body gets a response or etcd's error body.
func FuzzBody(f *testing.F) {
	paths := []string{"/v3/kv/txn", "/v3beta/kv/range", "/v3/watch", "/v3/lease/keepalive", "/v3/auth/role/grant", "/v3/election/proclaim"}
	for i := range paths {
		for _, body := range []string{"", "{", "null", "[]", "\xff", `{"key":"!"}`, `{"ID":1e99}`, `{"create_request":{"key":"YQ=="}} x`, string(nested(3))} {
			f.Add(uint8(i), []byte(body))
		}
	}
	handler := newGateway(f)
	f.Fuzz(func(t *testing.T, route uint8, body []byte) {
		response := post(handler, paths[int(route)%len(paths)], body)
		var failure struct {
			Code    codes.Code
			Message string
		}
		require.NoError(t, json.Unmarshal(response.Body.Bytes(), &failure))
		want := map[codes.Code]int{
			codes.OK: http.StatusOK, codes.InvalidArgument: http.StatusBadRequest, codes.ResourceExhausted: http.StatusTooManyRequests,
			codes.Unavailable: http.StatusServiceUnavailable,
		}
		require.Equal(t, want[failure.Code], response.Code, failure.Message)
	})
}

// silent opens one stream that never responds, and sends its context.
type silent struct {
	accepting
	opened chan context.Context
}

func (s silent) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	s.opened <- ctx
	return silentStream{done: ctx.Done()}, nil
}

type silentStream struct {
	grpc.ClientStream
	done <-chan struct{}
}

func (silentStream) SendMsg(any) error            { return nil }
func (silentStream) CloseSend() error             { return nil }
func (silentStream) Header() (metadata.MD, error) { return nil, nil }
func (s silentStream) RecvMsg(any) error          { <-s.done; return context.Canceled }

func TestAStreamEndsWithItsWebSocketAfterAMalformedRequest(t *testing.T) {
	backend := silent{opened: make(chan context.Context, 1)}
	handler, err := gateway.New(t.Context(), gateway.Config{Conn: backend, RequestBytesMax: requestBytesMax}, http.NotFoundHandler())
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	defer server.Close()
	conn, response, err := websocket.DefaultDialer.Dial("ws://"+server.Listener.Addr().String()+"/v3/watch", nil)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	for _, frame := range []string{"{}", "malformed", "{}"} {
		require.NoError(t, conn.WriteMessage(websocket.TextMessage, []byte(frame)))
	}
	call := <-backend.opened
	require.NoError(t, conn.Close())
	require.Eventually(t, func() bool { return call.Err() != nil }, 5*time.Second, time.Millisecond)
}
