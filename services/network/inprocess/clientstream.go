package inprocess

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Context returns the context with which the stream was opened.
func (s *clientStream) Context() context.Context { return s.client }

// Header waits for the header and returns it. If the stream ends without a header, it returns nil
// and no error, and RecvMsg returns the status.
func (s *clientStream) Header() (metadata.MD, error) {
	select {
	case <-s.received:
	case <-s.client.Done():
	case <-s.conn.ctx.Done():
	}
	md, _ := s.seen()
	return md, nil
}

// Trailer returns the trailer. It is valid once RecvMsg has returned an error.
func (s *clientStream) Trailer() metadata.MD {
	_, md := s.seen()
	return md
}

// CloseSend signals to the handler that no more messages follow. It is idempotent.
func (s *clientStream) CloseSend() error {
	s.closeOnce.Do(func() { close(s.halfClosed) })
	return nil
}

// SendMsg transfers ownership of m to the handler, blocking while the message buffer is full. It
// returns io.EOF if the stream has ended; RecvMsg then returns the status.
func (s *clientStream) SendMsg(m any) error {
	select {
	case <-s.halfClosed:
		return status.Error(codes.Internal, "direct: SendMsg called after CloseSend")
	case <-s.done:
		return s.ended()
	case <-s.client.Done():
		return s.ended()
	default:
	}
	select {
	case s.toServer <- m:
		return nil
	case <-s.done:
	case <-s.client.Done():
	case <-s.conn.ctx.Done():
	}
	return s.ended()
}

// ended returns the result of SendMsg on a stream that has ended. Generated code that sends a
// single request expects nil and gets the status from RecvMsg.
func (s *clientStream) ended() error {
	if !s.desc.ClientStreams {
		return nil
	}
	return io.EOF
}

// RecvMsg moves the next message into m. When the stream ends, it returns io.EOF for status OK and
// the status error otherwise. Later calls return the same error.
func (s *clientStream) RecvMsg(m any) error {
	if s.finished != nil {
		return s.finished
	}
	msg, err := s.next()
	if err == nil {
		err = move(m, msg)
	}
	if err == nil && !s.desc.ServerStreams {
		return s.single()
	}
	if errors.Is(err, io.EOF) && !s.desc.ServerStreams {
		err = status.Error(codes.Internal,
			"cardinality violation: received no response message from non-server-streaming RPC")
	}
	return s.finish(err)
}

// single waits for a single-response stream to end. The response is valid only if the status is OK.
func (s *clientStream) single() error {
	switch _, err := s.next(); {
	case errors.Is(err, io.EOF):
		_ = s.finish(io.EOF) // the next RecvMsg returns io.EOF
		return nil
	case err == nil:
		return s.finish(status.Error(codes.Internal,
			"cardinality violation: expected <EOF> for non server-streaming RPCs, but received another message"))
	default:
		return s.finish(err)
	}
}

// next returns the handler's next message or, after the last one, the error that ended the stream.
func (s *clientStream) next() (any, error) {
	// A context error takes precedence over buffered messages.
	if s.client.Err() != nil {
		return nil, contextError(s.client)
	}
	select {
	case msg := <-s.toClient:
		return msg, nil
	default:
	}
	select {
	case msg := <-s.toClient:
		return msg, nil
	case <-s.client.Done():
		return nil, contextError(s.client)
	case <-s.conn.ctx.Done():
		return buffered(s.toClient, s.conn.errClosed())
	case <-s.done:
	}
	if s.status == nil {
		return buffered(s.toClient, io.EOF)
	}
	if s.client.Err() != nil {
		return nil, contextError(s.client)
	}
	if s.conn.ctx.Err() != nil {
		return buffered(s.toClient, s.conn.errClosed())
	}
	return buffered(s.toClient, s.status)
}

// buffered returns the next message in c without blocking, or end if there is none.
func buffered(c <-chan any, end error) (any, error) {
	select {
	case msg := <-c:
		return msg, nil
	default:
		return nil, end
	}
}

// finish records a non-nil err as the stream's result and cancels the handler's context. It returns
// err.
func (s *clientStream) finish(err error) error {
	if err == nil {
		return nil
	}
	s.finished = err
	if s.release != nil {
		s.release()
	}
	result := err
	if errors.Is(result, io.EOF) {
		result = nil
	}
	finish(s.opts, &s.reply, s.conn.peer, result)
	return err
}
