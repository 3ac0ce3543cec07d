package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/holdfastdb/holdfast/proxy/internal/web/jsondepth"
)

const (
	// Decoding a request and encoding it as protobuf needs this multiple of its size.
	copies = 4
	// Requests up to this size are not charged.
	smallRequestBytes = 64 << 10
)

// receive reads the body of a large request once there is memory to decode it. A body without a stated size counts as
// the largest possible, unless it ends within smallRequestBytes. Decoding then reports a body that is incomplete or too
// large. The caller must call release, even after an error.
func (g *gateway) receive(ctx context.Context, r *http.Request) (release func(), _ error) {
	bytesMax := g.codec.bytesMax
	size := min(r.ContentLength, int64(bytesMax))
	if size < 0 && readAhead(r, smallRequestBytes+1) > smallRequestBytes {
		size = int64(bytesMax)
	}
	if size <= smallRequestBytes || g.config.Admit == nil {
		return func() {}, nil
	}
	return g.config.Admit(ctx, copies*size, func() (int64, error) { return copies * readAhead(r, size), nil })
}

// readAhead reads up to bytesMax of the body into memory, and returns how much that is. The body still starts with
// those bytes. It stops early at JSON that is nested too deeply.
func readAhead(r *http.Request, bytesMax int64) int64 {
	data := bytes.NewBuffer(make([]byte, 0, min(r.ContentLength, bytesMax)+bytes.MinRead))
	body := jsondepth.Limit(r.Body)
	n, _ := data.ReadFrom(io.LimitReader(body, bytesMax)) // the next read repeats the error
	r.Body = streamedBody{io.MultiReader(data, body), r.Body}
	return n
}
