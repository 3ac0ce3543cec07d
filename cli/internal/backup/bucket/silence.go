package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// silenceMax is how long a request may go without sending or receiving a byte.
	silenceMax = 30 * time.Second
	// The end of an upload looks silent while it drains from the buffers of the kernel and of any proxy. So each
	// timeout of an upload above bufferedBytes doubles the limit for such uploads, up to doublingsMax times.
	bufferedBytes = 64 << 10
	doublingsMax  = 4
)

var errSilent = errors.New("the connection to the service was silent")

// silenceLimit is a transport that ends a request once it is silent, however slow it is otherwise.
type silenceLimit struct {
	inner     http.RoundTripper
	doublings atomic.Int32
}

// RoundTrip implements http.RoundTripper.
func (s *silenceLimit) RoundTrip(request *http.Request) (*http.Response, error) {
	limit, doublings := silenceMax, s.doublings.Load()
	large := request.ContentLength > bufferedBytes
	if large {
		limit <<= doublings
	}
	// The service may take minutes to join the parts of an upload, and a retry would start that again.
	if request.Method == http.MethodPost && request.URL.Query().Has("uploadId") {
		limit = silenceMax << doublingsMax
	}
	ctx, cancel := context.WithCancelCause(request.Context())
	expire := func() { cancel(fmt.Errorf("%w for %v", errSilent, limit)) }
	silence := time.AfterFunc(limit, expire)
	defer silence.Stop()
	request = request.WithContext(ctx)
	if request.Body != nil && request.Body != http.NoBody {
		request.Body = requestBody{request.Body, func() {
			if silence.Stop() { // the transport may still read after the response has arrived
				silence.Reset(limit)
			}
		}}
		request.GetBody = nil // its copy would not reset the timer
	}
	response, err := s.inner.RoundTrip(request)
	if err != nil {
		if large && errors.Is(context.Cause(ctx), errSilent) {
			s.doublings.Store(min(doublings+1, doublingsMax))
		}
		cancel(nil)
		return nil, err
	}
	response.Body = responseBody{response.Body, limit, expire, cancel}
	return response, nil
}

// requestBody reports each read, which shows that the connection has accepted the previous bytes.
type requestBody struct {
	io.ReadCloser
	progress func()
}

func (b requestBody) Read(p []byte) (int, error) {
	b.progress()
	return b.ReadCloser.Read(p)
}

// responseBody limits each read. The caller's time between reads does not count.
type responseBody struct {
	io.ReadCloser
	limit  time.Duration
	expire func()
	cancel context.CancelCauseFunc
}

func (b responseBody) Read(p []byte) (int, error) {
	defer time.AfterFunc(b.limit, b.expire).Stop()
	return b.ReadCloser.Read(p)
}

func (b responseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
