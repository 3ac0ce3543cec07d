package h2split

import (
	"context"
	"io"
	"net/http"
)

// tooLargeMethod is the method of tooLargeRequest.
const tooLargeMethod = "HEADER-TOO-LARGE"

// Handler wraps the handler of the HTTP server. It answers requests whose header exceeds HeaderBytesMax. It also drops the
// response header "Connection", for which net/http would shut down a connection that may carry other clients' streams.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == tooLargeMethod {
			w.WriteHeader(http.StatusRequestHeaderFieldsTooLarge)
			return
		}
		stream := &streamWriter{ResponseWriter: w}
		r.Body = streamBody{r.Body, r.Context().Done()}
		next.ServeHTTP(stream, r)
		stream.Unwrap()
	})
}

// streamWriter drops the header "Connection" before each call that can send the header.
type streamWriter struct{ http.ResponseWriter }

// Unwrap drops the header and returns net/http's writer. http.ResponseController uses it too.
func (w *streamWriter) Unwrap() http.ResponseWriter {
	w.Header().Del("Connection")
	return w.ResponseWriter
}

func (w *streamWriter) WriteHeader(status int)      { w.Unwrap().WriteHeader(status) }
func (w *streamWriter) Write(p []byte) (int, error) { return w.Unwrap().Write(p) }

// FlushError is Flush for http.ResponseController.
func (w *streamWriter) FlushError() error { return http.NewResponseController(w.Unwrap()).Flush() }

// Flush implements http.Flusher.
func (w *streamWriter) Flush() { _ = w.FlushError() }

// streamBody cannot be read once its stream has ended. net/http counts data that is read after that as credit a
// second time, and closes the connection when its window overflows. This leaves only a read that races with the end.
type streamBody struct {
	io.ReadCloser
	ended <-chan struct{}
}

func (b streamBody) Read(p []byte) (int, error) {
	select {
	case <-b.ended:
		return 0, context.Canceled
	default:
		return b.ReadCloser.Read(p)
	}
}
