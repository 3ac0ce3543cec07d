package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// Decoding a message and encoding it as JSON needs this multiple of its size, and so does the reverse.
	copies = 4
	// Requests up to this size are not charged.
	smallRequestBytes = 64 << 10
)

// Memory charges the gateway's copies of large messages to the process's memory budget.
type Memory struct {
	// Admit is intake.Intake.Admit.
	Admit func(ctx context.Context, bytesMax int64, receive func() (bytes int64, _ error)) (release func(), err error)
	// Responses holds the copies of responses.
	Responses *fair.Queue
	// Fits reports whether the process can ever hold that many bytes.
	Fits func(bytes int64) bool
	// ClientOf returns the client of a call.
	ClientOf func(context.Context) fair.Client
	// Excuse is edge.Excuse.
	Excuse func(context.Context) (end func())
	// Evicted counts the clients that were disconnected because they had stopped reading.
	Evicted prometheus.Counter
}

// receive reads the body of a large request once there is memory to decode it. A body without a stated size counts as
// the largest possible, unless it ends within smallRequestBytes. Decoding then reports a body that is incomplete or too
// large. The caller must call release, even after an error.
func (m *Memory) receive(ctx context.Context, r *http.Request, bytesMax int) (release func(), _ error) {
	size := min(r.ContentLength, int64(bytesMax))
	if size < 0 && readAhead(r, smallRequestBytes+1) > smallRequestBytes {
		size = int64(bytesMax)
	}
	if size <= smallRequestBytes {
		return func() {}, nil
	}
	return m.Admit(ctx, copies*size, func() (int64, error) { return copies * readAhead(r, size), nil })
}

// readAhead reads up to bytesMax of the body into memory, and returns how much that is. The body still starts with
// those bytes.
func readAhead(r *http.Request, bytesMax int64) int64 {
	data := bytes.NewBuffer(make([]byte, 0, min(r.ContentLength, bytesMax)+bytes.MinRead))
	n, _ := data.ReadFrom(io.LimitReader(r.Body, bytesMax)) // the next read repeats the error
	r.Body = streamedBody{io.MultiReader(data, r.Body), r.Body}
	return n
}
