package grpcserver

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// frameHeaderBytes is the size of an HTTP/2 frame header.
	frameHeaderBytes = 9
	// frameBytesMax is HTTP/2's default limit on a frame's payload, which gRPC does not raise.
	frameBytesMax = 16 << 10
	// headerTableBytes is HTTP/2's default size of the header compression table.
	headerTableBytes = 4 << 10
)

// frame is an HTTP/2 frame that begins with its whole header (RFC 9113, section 4.1).
type frame []byte

func (f frame) size() int                 { return frameHeaderBytes + (int(f[0])<<16 | int(f[1])<<8 | int(f[2])) }
func (f frame) kind() http2.FrameType     { return http2.FrameType(f[3]) }
func (f frame) has(flag http2.Flags) bool { return http2.Flags(f[4]).Has(flag) }

// readFrame reads one frame whose payload has at most limit bytes.
func readFrame(r io.Reader, limit int) (frame, error) {
	f := make(frame, frameHeaderBytes)
	if _, err := io.ReadFull(r, f); err != nil {
		return nil, err
	}
	length := f.size() - frameHeaderBytes
	if length > limit {
		return nil, errors.New("grpcserver: the HTTP/2 frame is too large")
	}
	f = slices.Grow(f, length)[:frameHeaderBytes+length]
	_, err := io.ReadFull(r, f[frameHeaderBytes:])
	return f, err
}

// cutFrame splits off the first frame of data. It returns a nil frame if that is incomplete.
func cutFrame(data []byte) (first frame, rest []byte) {
	if len(data) < frameHeaderBytes || len(data) < frame(data).size() {
		return nil, data
	}
	size := frame(data).size()
	return data[:size], data[size:]
}

// isPlainHTTP reports whether the header frames of a connection's first request are valid and are
// not those of a gRPC call.
func isPlainHTTP(frames []byte) bool {
	framer := http2.NewFramer(nil, bytes.NewReader(frames))
	framer.ReadMetaHeaders, framer.MaxHeaderListSize = hpack.NewDecoder(headerTableBytes, nil), httpHeaderBytesMax
	first, err := framer.ReadFrame()
	headers, ok := first.(*http2.MetaHeadersFrame)
	return err == nil && ok && !headers.Truncated && !slices.ContainsFunc(headers.Fields, func(field hpack.HeaderField) bool {
		return field.Name == "content-type" && isGRPC(field.Value)
	})
}

func isGRPC(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }
