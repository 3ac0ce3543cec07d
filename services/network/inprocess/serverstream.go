package inprocess

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Context returns the handler's context. It ends when the client's context ends, the Conn is
// closed, or the handler returns.
func (s *serverStream) Context() context.Context { return s.server }

// SetTrailer adds md to the trailer. It has no effect once the handler has returned.
func (s *serverStream) SetTrailer(md metadata.MD) { _ = s.reply.SetTrailer(md) }

// SendMsg transfers ownership of m to the client, blocking while bufferMessages are unread. It
// returns a status error if the context has ended; the handler should then return.
func (s *serverStream) SendMsg(m any) error {
	if s.server.Err() != nil {
		return contextError(s.server)
	}
	s.flush()
	select {
	case s.toClient <- m:
		return nil
	case <-s.server.Done():
		return contextError(s.server)
	}
}

// RecvMsg moves the client's next message into m. It returns io.EOF once the client has called
// CloseSend and all messages have been read.
func (s *serverStream) RecvMsg(m any) error {
	msg, err := s.next()
	if err == nil {
		err = move(m, msg)
	}
	if errors.Is(err, io.EOF) && !s.desc.ClientStreams {
		return status.Error(codes.Internal,
			"cardinality violation: received no request message from non-client-streaming RPC")
	}
	return err
}

// next returns the client's next message, io.EOF after the last one, or the context's status error.
func (s *serverStream) next() (any, error) {
	if s.server.Err() != nil {
		return nil, contextError(s.server)
	}
	select {
	case msg := <-s.toServer:
		return msg, nil
	default:
	}
	select {
	case msg := <-s.toServer:
		return msg, nil
	case <-s.server.Done():
		return nil, contextError(s.server)
	case <-s.halfClosed:
		// Messages sent before CloseSend are already in the buffer.
		return buffered(s.toServer, io.EOF)
	}
}
