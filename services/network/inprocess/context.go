package inprocess

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// isolated is the client's context as a remote server would see it. It keeps the cancellation and
// deadline, but only the values that gRPC transmits.
type isolated struct {
	context.Context
	carried context.Context
}

// Value hides the client's values, including its outgoing metadata and trace span.
func (c isolated) Value(key any) any { return c.carried.Value(key) }

// AfterFunc lets package context attach children without a goroutine for each. It is needed because
// Value also hides the key by which that package recognizes its own types.
func (c isolated) AfterFunc(f func()) func() bool { return context.AfterFunc(c.Context, f) }

// carried returns the values of a handler's context for a call without metadata. Most calls have
// none, so a Conn builds them once.
func carried(p *peer.Peer) context.Context {
	return peer.NewContext(metadata.NewIncomingContext(context.Background(), metadata.MD{}), p)
}

type valuesKey struct{}

// WithValues returns a context for calls whose handlers see the values of another context, such as the peer
// and the incoming metadata of the call on whose behalf they are made. Otherwise a handler sees none of its
// caller's values.
func WithValues(ctx, values context.Context) context.Context {
	return context.WithValue(ctx, valuesKey{}, context.WithoutCancel(values))
}

// serverContext derives a handler's context from the client's. It has the client's cancellation and
// deadline, the client's outgoing metadata as incoming metadata, and the peer. It is also canceled
// by Close and by release, which the caller must call.
func (c *Conn) serverContext(client context.Context, r *reply) (ctx context.Context, release func()) {
	values := c.carried
	if given, ok := client.Value(valuesKey{}).(context.Context); ok {
		values = given
	}
	if md, ok := metadata.FromOutgoingContext(client); ok {
		values = metadata.NewIncomingContext(values, md)
	}
	values = grpc.NewContextWithServerTransportStream(values, r)
	ctx, cancel := context.WithCancel(isolated{client, values})
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// address is the peer address that both sides see: the name of the Conn.
type address string

func (address) Network() string  { return "direct" }
func (a address) String() string { return "direct:" + string(a) }

// handlerError converts a handler's error to the client's error. A status is unchanged, a context
// error becomes Canceled or DeadlineExceeded, and anything else becomes Unknown with the same
// message.
func handlerError(err error) error {
	if err == nil {
		return nil
	}
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	return st.Err()
}

// contextError returns the status error for ctx, which must have ended.
func contextError(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Canceled, context.Canceled.Error())
}
