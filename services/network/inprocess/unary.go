package inprocess

import (
	"context"

	"google.golang.org/grpc"
)

// Invoke performs a unary call and moves the response into out; generated code calls it. The
// handler takes ownership of in, even if the call fails. If ctx can end, the handler runs in its
// own goroutine, so that Invoke returns as soon as that happens. Otherwise it runs in the caller's.
func (c *Conn) Invoke(ctx context.Context, fullMethod string, in, out any, opts ...grpc.CallOption) error {
	r := &reply{method: fullMethod}
	err := c.invoke(ctx, r, in, out, opts)
	if len(opts) > 0 {
		finish(opts, r, c.peer, err)
	}
	return err
}

// outcome is the result of a unary handler.
type outcome struct {
	msg any
	err error
}

func (c *Conn) invoke(ctx context.Context, r *reply, in, out any, opts []grpc.CallOption) error {
	if err := checkOptions(opts); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	m, err := c.admit(r.method, false)
	if err != nil {
		return err
	}
	if ctx.Done() == nil {
		return c.settle(ctx, c.serveUnary(ctx, m, r, in), out)
	}
	// Buffered, so that a handler that outlives its caller does not block.
	answered := make(chan outcome, 1)
	go func() { answered <- c.serveUnary(ctx, m, r, in) }()
	select {
	case o := <-answered:
		return c.settle(ctx, o, out)
	case <-ctx.Done():
		return contextError(ctx)
	case <-c.ctx.Done():
		return c.errClosed()
	}
}

func (c *Conn) serveUnary(client context.Context, m method, r *reply, in any) outcome {
	defer c.running.Done()
	ctx, release := c.serverContext(client, r)
	defer release()
	msg, err := m.unary.Handler(m.impl, ctx, func(dst any) error { return move(dst, in) }, nil)
	r.end()
	return outcome{msg, err}
}

// settle moves the handler's response into out, or returns the error for the caller.
func (c *Conn) settle(ctx context.Context, o outcome, out any) error {
	if o.err == nil {
		return move(out, o.msg)
	}
	// A canceled handler may return any error. Prefer the caller's context error or the closed
	// connection, which would have arrived first over a network.
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	if c.ctx.Err() != nil {
		return c.errClosed()
	}
	return handlerError(o.err)
}
