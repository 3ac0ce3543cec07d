package grpcserver

import "sync/atomic"

// writeInterceptor writes data through write, in one or more calls.
type writeInterceptor = func(write func([]byte) (int, error), data []byte) (int, error)

// http1Conn is an HTTP/1 connection, as Config.HTTPConnContext gets it. It lets a handler follow the
// progress of a large write. Splitting that write above net/http would also split its HTTP chunk.
type http1Conn struct {
	*replayed
	interceptor atomic.Pointer[writeInterceptor]
}

// InterceptWrites passes all writes through the interceptor until stop is called.
func (c *http1Conn) InterceptWrites(interceptor writeInterceptor) (stop func()) {
	c.interceptor.Store(&interceptor)
	return func() { c.interceptor.Store(nil) }
}

// Write writes data through the interceptor, if there is one.
func (c *http1Conn) Write(data []byte) (int, error) {
	if intercept := c.interceptor.Load(); intercept != nil {
		return (*intercept)(c.replayed.Write, data)
	}
	return c.replayed.Write(data)
}
