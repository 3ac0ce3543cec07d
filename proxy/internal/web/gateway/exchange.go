package gateway

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/internal/stage"
	"github.com/holdfastdb/holdfast/proxy/internal/overdue"
	"github.com/holdfastdb/holdfast/proxy/internal/read"
	"github.com/holdfastdb/holdfast/services/fair"
)

// A client has stopped reading a charged response if it takes longer than partTimeout for partBytes.
const partBytes, partTimeout = 64 << 10, 30 * time.Second

// exchange is the memory of one HTTP request and of the response that it is sending. It is also the response's
// writer. It implements read.Copies.
type exchange struct {
	http.ResponseWriter
	memory *Memory
	// releaseRequest releases the memory of the request. It may be called more than once.
	releaseRequest func()
	// readOnly is set if the call has no effect, so that its response may be refused.
	readOnly bool
	// endIntercept is set if the connection passes its writes through write; see interceptable.
	endIntercept func()

	// mu guards the fields below. The call that reserves memory can outlive the request.
	mu     sync.Mutex
	ended  bool
	held   int64
	client fair.Client
	// endExcuse is set while held is not 0.
	endExcuse func()
	// stall is set while a charged response is being written. It fires when the client has stopped reading.
	stall *time.Timer
	// hangUp makes a blocked write fail.
	hangUp func() error
	// encoded is set once the response is ready or will never be, and whenEncoded is called then.
	encoded     bool
	whenEncoded func()
}

// interceptable is an HTTP/1 connection of package grpcserver. A large message is split into parts at
// the connection, so that it remains one HTTP chunk or WebSocket frame.
type interceptable interface {
	InterceptWrites(func(write func([]byte) (int, error), data []byte) (int, error)) (stop func())
}

type connKey struct{}

// ConnContext must be part of the http.Server.ConnContext of a gateway that has a Memory.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

func newExchange(ctx context.Context, w http.ResponseWriter, memory *Memory, readOnly bool) *exchange {
	x := &exchange{
		ResponseWriter: w, memory: memory, readOnly: readOnly, releaseRequest: func() {},
		hangUp: func() error { return http.NewResponseController(w).SetWriteDeadline(time.Now()) },
	}
	if conn, ok := ctx.Value(connKey{}).(interceptable); ok {
		x.endIntercept = conn.InterceptWrites(x.write)
	}
	return x
}

// exchangeKey is the key of the exchange in the context of its request.
type exchangeKey struct{}

// kvClient marks the exchange of a transaction that only reads.
type kvClient struct{ pb.KVClient }

// Txn implements pb.KVClient.
func (c kvClient) Txn(ctx context.Context, request *pb.TxnRequest, opts ...grpc.CallOption) (*pb.TxnResponse, error) {
	if x, ok := ctx.Value(exchangeKey{}).(*exchange); ok {
		mayWrite := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
		x.readOnly = !slices.ContainsFunc(request.GetSuccess(), mayWrite) && !slices.ContainsFunc(request.GetFailure(), mayWrite)
	}
	return c.KVClient.Txn(ctx, request, opts...)
}

// Reserve implements read.Copies. It first releases the request, so that other large requests do not wait for a
// client that reads slowly.
func (x *exchange) Reserve(ctx context.Context, size int, beforeWait func()) error {
	x.releaseRequest()
	cost, queue := copies*int64(size), x.memory.Responses
	switch {
	case size <= read.SmallBytesMax:
		x.resize(0)
		return nil
	case x.readOnly && !x.memory.Fits(cost):
		return status.Errorf(codes.ResourceExhausted,
			"holdfast: a response of %d bytes does not fit into the server's memory limit as JSON: request less data at a time, or use gRPC", size)
	case x.resize(cost):
		return nil
	}
	client, endExcuse := x.memory.ClientOf(ctx), x.memory.Excuse(ctx)
	if !queue.TryAcquire(cost) {
		if beforeWait != nil {
			beforeWait()
		}
		if err := stage.Acquire(ctx, queue, fair.Claim{Client: client, Cost: cost}); err != nil {
			if x.readOnly || ctx.Err() != nil {
				endExcuse()
				return err
			}
			queue.Take(cost) // a refusal would say that the write had no effect
		}
	}
	x.mu.Lock()
	x.held, x.client, x.endExcuse = cost, client, endExcuse
	ended := x.ended
	x.mu.Unlock()
	if ended {
		x.resize(0)
	}
	return nil
}

// resize changes the reservation without waiting. It reports false if there is none.
func (x *exchange) resize(cost int64) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.held == 0:
		return false
	case cost > x.held:
		x.memory.Responses.Take(cost - x.held)
	default:
		x.memory.Responses.Release(x.held - cost)
	}
	if x.held = cost; cost == 0 {
		x.endExcuse()
		if x.stall != nil {
			x.stall.Stop()
			x.stall = nil
		}
	}
	return true
}

// end releases the memory.
func (x *exchange) end() {
	x.markEncoded()
	if x.endIntercept != nil {
		x.endIntercept()
	}
	x.releaseRequest()
	x.mu.Lock()
	x.ended = true
	x.mu.Unlock()
	x.resize(0)
}

// WhenEncoded calls f when the JSON of the response is ready or the exchange has ended, so that the record of a
// unary call includes the encoding.
func (x *exchange) WhenEncoded(f func()) {
	x.mu.Lock()
	x.whenEncoded = f
	encoded := x.encoded
	x.mu.Unlock()
	if encoded {
		x.markEncoded()
	}
}

func (x *exchange) markEncoded() {
	x.mu.Lock()
	f := x.whenEncoded
	x.encoded, x.whenEncoded = true, nil
	x.mu.Unlock()
	if f != nil {
		f()
	}
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// Write fails if the client stops reading a response whose memory others wait for.
func (x *exchange) Write(data []byte) (int, error) {
	if x.endIntercept != nil {
		return x.ResponseWriter.Write(data)
	}
	return x.write(x.ResponseWriter.Write, data)
}

// write writes a charged response in parts, and gives the client partTimeout for each.
func (x *exchange) write(write func([]byte) (int, error), data []byte) (written int, _ error) {
	x.markEncoded()
	for len(data) > partBytes && x.restartStall() {
		n, err := write(data[:partBytes])
		if written, data = written+n, data[n:]; err != nil {
			return written, err
		}
	}
	x.restartStall()
	n, err := write(data)
	return written + n, err
}

// restartStall gives the client partTimeout for the next write, or for a flush after it. It reports false if the exchange
// holds no memory.
func (x *exchange) restartStall() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.held == 0:
		return false
	case x.stall == nil:
		x.stall = time.AfterFunc(partTimeout, x.stalled)
	default:
		x.stall.Reset(partTimeout)
	}
	return true
}

// stalled disconnects a client that has stopped reading, as soon as another waits.
func (x *exchange) stalled() {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.stall == nil:
	case x.memory.Responses.OthersWait(x.client):
		x.memory.Evicted.Inc()
		_ = x.hangUp() // fails only if the connection is closed
	default:
		x.stall.Reset(overdue.CheckInterval)
	}
}

// Hijack implements http.Hijacker, for a WebSocket.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(x.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hangUp = conn.Close
	return conn, buffered, nil
}
