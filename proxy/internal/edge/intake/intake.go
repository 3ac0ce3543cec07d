// Package intake makes large requests wait for memory before they are received.
//
// A client may send the first part of a request, up to the flow-control window of its stream, at any time. It can send the
// rest only when the server reads the request. So a call that waits here holds no more than that window.
//
// A request whose size is unknown, because it is compressed or sent in chunks, reserves the largest size that it may have.
package intake

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// windowBytesLeast is the least window that gRPC accepts.
	windowBytesLeast = 64 << 10
	// A window is 1/windowShare of the memory limit, and at most windowBytesMax.
	windowShare, windowBytesMax = 4096, 1 << 20
	// queueShare is the part of the memory budget for requests.
	queueShare = 8
	// lapseAfter is how long a request may take to arrive before its memory is offered to others.
	lapseAfter = time.Second
)

// Intake admits the large requests of one proxy. It is safe for concurrent use.
type Intake struct {
	// Queue holds the requests from before they are received until their calls end.
	Queue *memory.Queue
	// WindowBytes is the flow-control window that the server must give each stream.
	WindowBytes int32

	clientOf func(context.Context) memory.Client
}

// New returns an Intake within memory. clientOf returns the client of a call.
func New(memory *memory.Budget, clientOf func(context.Context) memory.Client) *Intake {
	return &Intake{
		Queue: memory.Queue("large_requests", memory.Size()/queueShare), clientOf: clientOf,
		WindowBytes: int32(min(max(memory.Limit()/windowShare, windowBytesLeast), windowBytesMax)),
	}
}

// Admit waits until a request that needs at most bytesMax fits, and then calls receive, which returns what the request
// really needs. The rest is returned at once. A request within the window has been sent already, and does not wait.
// Admit returns the errors of memory.Queue.Acquire, or that of receive. The caller must call release when the call
// ends, even after an error.
//
// A client that sends slowly, or has stopped, must not block the others. So a request that has not arrived after
// lapseAfter does not count until it has.
func (in *Intake) Admit(ctx context.Context, bytesMax int64, receive func() (bytes int64, _ error)) (release func(), _ error) {
	if bytesMax <= int64(in.WindowBytes) {
		_, err := receive()
		return func() {}, err
	}
	if !in.Queue.TryAcquire(bytesMax) {
		claim := memory.Claim{Client: in.clientOf(ctx), Cost: bytesMax, HeldBytes: int(in.WindowBytes)}
		if err := stage.Acquire(ctx, in.Queue, claim); err != nil {
			return func() {}, err
		}
	}
	lapse := time.AfterFunc(lapseAfter, func() { in.Queue.Release(bytesMax) })
	bytes, err := receive()
	if lapse.Stop() {
		in.Queue.Release(bytesMax - bytes)
	} else {
		in.Queue.Take(bytes)
	}
	return func() { in.Queue.Release(bytes) }, err
}
