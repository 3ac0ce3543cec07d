package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// Decoding a message and encoding it as JSON needs this multiple of its size, and so does the reverse.
	copies = 4
	// Messages up to these sizes are not charged.
	smallRequestBytes, smallResponseBytes = 64 << 10, 1 << 20
	// A client has stopped reading a charged response if it takes longer than partTimeout for partBytes.
	partBytes, partTimeout = 64 << 10, 30 * time.Second
)

// Memory charges the gateway's copies of large messages to the process's memory budget.
type Memory struct {
	// Admit is intake.Intake.Admit.
	Admit func(ctx context.Context, bytesMax int64, receive func() (bytes int64, _ error)) (release func(), err error)
	// Responses holds the copies of responses.
	Responses *fair.Queue
	// Fits reports whether the process can ever hold that many bytes.
	Fits func(bytes int64) bool
	// ClientOf returns the client of a call.
	ClientOf func(context.Context) fair.Client
}

// exchange is the memory of one HTTP request and its response. It is also the response's writer.
type exchange struct {
	http.ResponseWriter
	memory *Memory
	// releaseRequest releases the memory of the request. It may be called more than once.
	releaseRequest func()
	// readOnly is set if the call has no effect, so that its response may be refused.
	readOnly bool
	// held is the memory that is reserved, or -1 after end. The call that reserves it can outlive the request.
	held atomic.Int64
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

// reserve waits for the memory to copy a response of the given size, and keeps it until the exchange ends. It first
// releases the request, so that other large requests do not wait for a client that reads slowly.
func (x *exchange) reserve(ctx context.Context, size int) error {
	x.releaseRequest()
	cost := copies * int64(size)
	switch {
	case size <= smallResponseBytes:
		return nil
	case x.readOnly && !x.memory.Fits(cost):
		return status.Errorf(codes.ResourceExhausted,
			"holdfast: a response of %d bytes does not fit into the server's memory limit as JSON: request less data at a time, or use gRPC", size)
	}
	if err := x.memory.Responses.Acquire(ctx, fair.Claim{Client: x.memory.ClientOf(ctx), Cost: cost}); err != nil {
		if x.readOnly || ctx.Err() != nil {
			return err
		}
		x.memory.Responses.Take(cost) // a refusal would say that the write had no effect
	}
	if !x.held.CompareAndSwap(0, cost) {
		x.memory.Responses.Release(cost)
	}
	return nil
}

// end releases the memory.
func (x *exchange) end() {
	x.releaseRequest()
	if held := x.held.Swap(-1); held > 0 {
		x.memory.Responses.Release(held)
	}
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// Write fails if the client stops reading a response that holds memory.
func (x *exchange) Write(data []byte) (written int, _ error) {
	if x.held.Load() == 0 {
		return x.ResponseWriter.Write(data)
	}
	control := http.NewResponseController(x.ResponseWriter)
	for part := range slices.Chunk(data, partBytes) {
		_ = control.SetWriteDeadline(time.Now().Add(partTimeout)) // the write reports a closed connection
		n, err := x.ResponseWriter.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, control.SetWriteDeadline(time.Time{})
}

// receive reads the body of a large request once there is memory to decode it. A body without a stated size counts as
// the largest possible, unless it ends within smallRequestBytes. Decoding then reports a body that is incomplete or too
// large. The caller must call release, even after an error.
func (m *Memory) receive(ctx context.Context, r *http.Request, bytesMax int) (release func(), _ error) {
	size := min(r.ContentLength, int64(bytesMax))
	if size < 0 && readAhead(r, smallRequestBytes+1) > smallRequestBytes {
		size = int64(bytesMax)
	}
	if size <= smallRequestBytes {
		return func() {}, nil
	}
	return m.Admit(ctx, copies*size, func() (int64, error) { return copies * readAhead(r, size), nil })
}

// readAhead reads up to bytesMax of the body into memory, and returns how much that is. The body still starts with
// those bytes.
func readAhead(r *http.Request, bytesMax int64) int64 {
	data := bytes.NewBuffer(make([]byte, 0, min(r.ContentLength, bytesMax)+bytes.MinRead))
	n, _ := data.ReadFrom(io.LimitReader(r.Body, bytesMax)) // the next read repeats the error
	r.Body = streamedBody{io.MultiReader(data, r.Body), r.Body}
	return n
}
