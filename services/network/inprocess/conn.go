package inprocess

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// bufferMessages is the maximum number of unread messages in each direction of a stream. It is
// small because batching protocols have their own flow control, and a deep buffer would only hide a
// slow receiver.
const bufferMessages = 8

// Conn is both an in-process server and the client connection to it. It is safe for concurrent use.
// Create one with New.
type Conn struct {
	name string
	peer *peer.Peer
	// carried holds the base values of every handler's context. See serverContext.
	carried context.Context

	// ctx is canceled by Close, which cancels every call.
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.RWMutex
	methods  map[string]method
	services map[string]bool
	closed   bool
	running  sync.WaitGroup
}

var (
	_ grpc.ServiceRegistrar    = (*Conn)(nil)
	_ grpc.ClientConnInterface = (*Conn)(nil)
)

// method is one registered method; exactly one of unary and stream is set.
type method struct {
	impl   any
	unary  *grpc.MethodDesc
	stream *grpc.StreamDesc
}

// New returns a Conn with no services. name identifies the serving component in error messages and
// in the peer address that both sides see ("direct:NAME").
func New(name string) *Conn {
	ctx, cancel := context.WithCancel(context.Background())
	p := &peer.Peer{Addr: address(name), LocalAddr: address(name)}
	return &Conn{
		name: name, peer: p, carried: carried(p), ctx: ctx, cancel: cancel,
		methods: map[string]method{}, services: map[string]bool{},
	}
}

// RegisterService registers a service; generated code calls it. Calls made before registration fail
// with Unimplemented. It panics if the service is already registered or impl does not implement it,
// which a gRPC server also treats as fatal.
func (c *Conn) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if want := reflect.TypeOf(desc.HandlerType).Elem(); impl != nil && !reflect.TypeOf(impl).Implements(want) {
		panic(fmt.Sprintf("direct: %T does not implement %v", impl, want))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.services[desc.ServiceName] {
		panic("direct: service " + desc.ServiceName + " is registered twice on " + c.name)
	}
	c.services[desc.ServiceName] = true
	for i := range desc.Methods {
		c.methods["/"+desc.ServiceName+"/"+desc.Methods[i].MethodName] = method{impl: impl, unary: &desc.Methods[i]}
	}
	for i := range desc.Streams {
		c.methods["/"+desc.ServiceName+"/"+desc.Streams[i].StreamName] = method{impl: impl, stream: &desc.Streams[i]}
	}
}

// Close cancels every call and waits for the handlers to return. Pending and later calls fail with
// Unavailable. Close is idempotent, but must not be called from a handler.
func (c *Conn) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.running.Wait()
}

// admit looks up the method and counts the call as running. On success, the caller must call
// c.running.Done after the handler returns.
func (c *Conn) admit(fullMethod string, stream bool) (method, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.closed {
		return method{}, c.errClosed()
	}
	m, ok := c.methods[fullMethod]
	if !ok || (m.stream != nil) != stream {
		return method{}, c.errUnimplemented(fullMethod)
	}
	c.running.Add(1)
	return m, nil
}

func (c *Conn) errClosed() error {
	return status.Errorf(codes.Unavailable, "direct: %s is closed", c.name)
}

// errUnimplemented returns the error that a gRPC server returns for an unknown service or method.
// The caller holds c.mu.
func (c *Conn) errUnimplemented(fullMethod string) error {
	service, name, ok := strings.Cut(strings.TrimPrefix(fullMethod, "/"), "/")
	if !ok {
		return status.Errorf(codes.Unimplemented, "malformed method name: %q", fullMethod)
	}
	if !c.services[service] {
		return status.Errorf(codes.Unimplemented, "unknown service %v", service)
	}
	return status.Errorf(codes.Unimplemented, "unknown method %v for service %v", name, service)
}
