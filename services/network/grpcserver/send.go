package grpcserver

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrStalled is the status of a stream whose client has stopped reading.
var ErrStalled = status.Error(codes.DeadlineExceeded, "holdfast: stream closed because the client stopped reading")

// SendWithin calls send, which sends one stream message and blocks while the client is not reading.
// It returns send's error, or ErrStalled if send takes longer than timeout. After ErrStalled the
// handler must return, which ends the stream and unblocks send.
func SendWithin(timeout time.Duration, send func() error) error {
	sent := make(chan error, 1)
	go func() { sent <- send() }()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case err := <-sent:
		return err
	case <-late.C:
		return ErrStalled
	}
}
