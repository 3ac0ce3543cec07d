package gateway

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/web/jsondepth"
)

var errTooLarge = errors.New("holdfast: the JSON request is larger than --max-request-bytes allows")

// codec is etcd's JSON encoding, with limits on each request.
type codec struct {
	*runtime.JSONPb
	// bytesMax limits the JSON of one request. It allows for base64 and field names; the encoded request
	// then has to meet gRPC's limit.
	bytesMax int
}

func newCodec(requestBytesMax int) *codec {
	return &codec{
		JSONPb:   &runtime.JSONPb{UseProtoNames: true, DiscardUnknown: true},
		bytesMax: 2 * requestBytesMax,
	}
}

// Marshal encodes a response, and ends a message of a stream with a newline. grpc-gateway would write
// the newline separately, which can make it an HTTP chunk. etcd3gw parses each chunk as one message.
func (c *codec) Marshal(response any) ([]byte, error) {
	data, err := c.JSONPb.Marshal(response)
	if _, unary := response.(proto.Message); unary || err != nil { // a stream wraps its messages in maps
		return data, err
	}
	return append(data, '\n'), nil
}

// Delimiter returns nothing, because Marshal has added the newline.
func (*codec) Delimiter() []byte { return nil }

// NewDecoder returns a decoder of consecutive requests.
func (c *codec) NewDecoder(body io.Reader) runtime.Decoder {
	limited := &limitedReader{reader: jsondepth.Limit(body)}
	decoder := c.JSONPb.NewDecoder(limited)
	_, streamed := body.(streamedBody)
	return runtime.DecoderFunc(func(request any) error {
		limited.left = c.bytesMax
		err := decoder.Decode(request)
		if single, ok := body.(singleBody); ok && err != nil && !errors.Is(err, io.EOF) {
			single.refused(withoutInput(err))
		}
		if streamed && err != nil {
			go func() { _, _ = io.Copy(io.Discard, body) }() // net/http notices a disconnect only while the body is read
			return io.EOF                                    // as in etcd, the stream goes on without further requests; grpc-gateway would log the error
		}
		return err
	})
}

// limitedReader fails with errTooLarge after left bytes.
type limitedReader struct {
	reader io.Reader
	left   int
}

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errTooLarge
	}
	n, err := l.reader.Read(p[:min(len(p), l.left)])
	l.left -= n
	return n, err
}

// singleBody is the body of a call that takes one request. refused gets the error if it cannot be decoded.
type singleBody struct {
	io.ReadCloser
	refused func(error)
}

// withoutInput replaces a decoding error, which may quote a value or a password.
func withoutInput(err error) error {
	if errors.Is(err, errTooLarge) {
		return status.Error(codes.ResourceExhausted, errTooLarge.Error())
	}
	return status.Error(codes.InvalidArgument, "holdfast: the JSON request is malformed")
}

// streamedBody is a stream of requests whose first one is valid.
type streamedBody struct {
	io.Reader
	io.Closer
}

// checkFirst decodes the first request of a stream, and returns a body that replays the whole stream. A
// malformed first request thus gets an error, whereas etcd never answers such a watch.
func (c *codec) checkFirst(body io.ReadCloser, request proto.Message) (io.ReadCloser, error) {
	var read bytes.Buffer
	if err := c.NewDecoder(io.TeeReader(body, &read)).Decode(request); err != nil && !errors.Is(err, io.EOF) {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return streamedBody{io.MultiReader(&read, body), body}, nil
}

// writeError writes etcd's error body. An oversized request gets the code that gRPC gives it, although
// grpc-gateway reports every decoding error as InvalidArgument.
func writeError(ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	switch status.Convert(err).Message() {
	case errTooLarge.Error():
		err = status.Error(codes.ResourceExhausted, errTooLarge.Error())
	case jsondepth.ErrTooDeep.Error():
		w.Header().Set("Connection", "close") // or net/http would first wait for the rest of the body
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}
