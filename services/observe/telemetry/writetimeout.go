package telemetry

import (
	"net/http"
	"time"
)

// writeTimeout is how long one write of metrics or a profile may block.
const writeTimeout = 10 * time.Second

// withWriteTimeout closes the connection of a client that stops reading the response. Such a client
// would otherwise hold a file descriptor, and an execution trace would buffer without limit.
func withWriteTimeout(next http.Handler, timeout time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(timedWriter{w, timeout}, r)
	})
}

type timedWriter struct {
	http.ResponseWriter
	timeout time.Duration
}

func (w timedWriter) Write(p []byte) (int, error) {
	// net/http clears the deadline after the request. The error is ignored because only in-memory test
	// writers, which never block, lack deadlines.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.timeout))
	return w.ResponseWriter.Write(p)
}
