package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
)

// closeTimeout limits the wait to send a close frame.
const closeTimeout = time.Second

// upgrader accepts any origin, because serve has checked it. A browser cannot set headers, so it sends its
// token as a second subprotocol after "Bearer".
var upgrader = websocket.Upgrader{Subprotocols: []string{"Bearer"}, CheckOrigin: func(*http.Request) bool { return true }}

// serveWebSocket serves one call, with one JSON message per WebSocket message in both directions.
func (g *gateway) serveWebSocket(w http.ResponseWriter, r *http.Request, client *peer.Peer) {
	conn, err := upgrader.Upgrade(w, r, nil)
	if err != nil {
		return // Upgrade has sent the HTTP error
	}
	defer func() { _ = conn.Close() }() // the call is over, so an error cannot be reported
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body, frames := io.Pipe()
	defer func() { _ = body.Close() }() // it cannot fail
	go func() {
		defer cancel()
		readFrames(conn, frames, streamedRequests[r.URL.Path] != nil)
	}()

	out := &frameWriter{conn: conn, header: http.Header{}}
	x := newExchange(out, r, conn.Close)
	defer x.end()
	values := peer.NewContext(context.Background(), client)
	call := r.Clone(x.attach(peer.NewContext(ctx, client), values))
	call.Method, call.Body = http.MethodPost, body
	if token := g.browserToken(r); token != "" {
		call.Header.Set("Authorization", token)
	}
	g.route(x, call)
	out.Flush()
	_ = conn.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, ""), time.Now().Add(closeTimeout))
}

// browserToken returns the token in the subprotocols or the cookie. A browser sends cookies for any page, so
// a page of another origin can use the cookie only if --cors names it.
func (g *gateway) browserToken(r *http.Request) string {
	if token, ok := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), "Bearer,"); ok {
		return strings.TrimSpace(token)
	}
	trusted := !access.ForeignOrigin(r) || g.config.Origins.has(r.Header.Get("Origin"))
	if cookie, err := r.Cookie("token"); err == nil && trusted {
		return cookie.Value
	}
	return ""
}

// readFrames copies frames into a request body until the connection ends. Unless the route takes a stream of
// requests, the body ends with the first frame.
func readFrames(conn *websocket.Conn, body *io.PipeWriter, streamed bool) {
	for {
		_, frame, err := conn.NextReader()
		if err != nil {
			body.CloseWithError(err)
			return
		}
		_, _ = io.Copy(body, frame) // a closed body drops the frame, and NextReader reports a broken connection
		if !streamed {
			_ = body.Close() // it cannot fail
		}
	}
}

// frameWriter sends what a handler writes as one frame per flush. The status is dropped: an error's body has
// its code.
type frameWriter struct {
	conn    *websocket.Conn
	header  http.Header
	pending []byte
}

func (w *frameWriter) Header() http.Header { return w.header }
func (w *frameWriter) WriteHeader(int)     {}

func (w *frameWriter) Write(p []byte) (int, error) {
	w.pending = append(w.pending, p...)
	return len(p), nil
}

// Flush implements http.Flusher. After a failure, readFrames finds the connection broken and ends the call.
func (w *frameWriter) Flush() {
	if message := bytes.TrimSpace(w.pending); len(message) > 0 {
		_ = w.conn.WriteMessage(websocket.TextMessage, message)
	}
	w.pending = nil
}
