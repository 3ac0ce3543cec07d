package leaseowner

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// acceptTimeout is how long a proxy's call waits for an Accept stream. An instance replaces each
// stream that is taken within one round trip.
const acceptTimeout = timing.T / 4

// Forwarder joins a proxy's call with a stream that a lease-service instance opened. It buffers
// nothing: flow control is end to end. The zero value is ready to use.
//
// Each of the two handlers receives from the other's stream and sends on its own. When one returns,
// the other's receive fails, so it returns too.
type Forwarder struct {
	leasev1.UnimplementedForwarderServer
	Timing timing.Model

	mu     sync.Mutex
	queues map[target]*queue
}

// target is one start of a lease-service process.
type target struct {
	name        string
	incarnation uint64
}

// queue passes calls to the Accept streams of one target. It exists while a call or stream waits.
type queue struct {
	calls   chan forwarded
	waiting int
}

// forwarded is a proxy's call.
type forwarded struct {
	first *leasev1.ForwardedRequest
	// next waits for another request, and fails once the call has ended.
	next func() (*leasev1.ForwardedRequest, error)
	// accepted receives the stream that carries the call. Its capacity is 1.
	accepted chan leasev1.Forwarder_AcceptServer
}

// enter returns a target's queue. The caller must call leave when it stops waiting.
func (f *Forwarder) enter(to target) (calls chan forwarded, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.queues == nil {
		f.queues = map[target]*queue{}
	}
	q := f.queues[to]
	if q == nil {
		q = &queue{calls: make(chan forwarded)}
		f.queues[to] = q
	}
	q.waiting++
	return q.calls, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if q.waiting--; q.waiting == 0 {
			delete(f.queues, to)
		}
	}
}

// Accept waits for a call to the instance that opened the stream, and sends it that call's requests.
func (f *Forwarder) Accept(stream leasev1.Forwarder_AcceptServer) error {
	hello, err := stream.Recv()
	if err != nil {
		return backend.EndOfStream(err)
	}
	calls, leave := f.enter(target{hello.GetInstance().GetName(), hello.GetInstance().GetIncarnation()})
	var call forwarded
	select {
	case call = <-calls:
		leave()
	case <-stream.Context().Done():
		leave()
		return status.FromContextError(stream.Context().Err()).Err()
	}
	call.accepted <- stream
	for request := call.first; err == nil; request, err = call.next() {
		if err := stream.Send(request); err != nil {
			return err
		}
	}
	return nil // the proxy's call has ended
}

// connect passes a call to the target and returns the stream on which its responses arrive.
func (f *Forwarder) connect(ctx context.Context, to target, call forwarded) (leasev1.Forwarder_AcceptServer, error) {
	calls, leave := f.enter(to)
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, f.Timing.Of(acceptTimeout))
	defer cancel()
	call.accepted = make(chan leasev1.Forwarder_AcceptServer, 1)
	select {
	case calls <- call:
		return <-call.accepted, nil
	case <-ctx.Done():
		return nil, to.disconnected()
	}
}

func (t target) disconnected() error {
	return status.Errorf(codes.Unavailable, "lease-service %q is not connected to this node", t.name)
}

// KeepAlives forwards a proxy's stream.
func (f *Forwarder) KeepAlives(proxy leasev1.Forwarder_KeepAlivesServer) error {
	next := func() (*leasev1.ForwardedRequest, error) {
		batch, err := proxy.Recv()
		return &leasev1.ForwardedRequest{KeepAlives: batch}, err
	}
	first, err := next()
	if err != nil {
		return backend.EndOfStream(err)
	}
	to := target{first.GetKeepAlives().GetInstance(), first.GetKeepAlives().GetIncarnation()}
	instance, err := f.connect(proxy.Context(), to, forwarded{first: first, next: next})
	if err != nil {
		return err
	}
	for {
		response, err := instance.Recv()
		if err != nil || response.GetAnswers() == nil {
			return to.disconnected()
		}
		if err := proxy.Send(response.GetAnswers()); err != nil {
			return err
		}
	}
}

// once returns a call that has one request, and lasts until ctx ends.
func once(ctx context.Context, request *leasev1.ForwardedRequest) forwarded {
	return forwarded{first: request, next: func() (*leasev1.ForwardedRequest, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
}

// Remaining forwards one request.
func (f *Forwarder) Remaining(ctx context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	to := target{request.GetInstance(), request.GetIncarnation()}
	instance, err := f.connect(ctx, to, once(ctx, &leasev1.ForwardedRequest{Remaining: request}))
	if err != nil {
		return nil, err
	}
	response, err := instance.Recv()
	if err != nil || response.GetRemaining() == nil {
		return nil, to.disconnected()
	}
	return response.GetRemaining(), nil
}

// Ask sends a batch of one request to the instance that it names, and returns the answer. It fails when ctx ends.
func (f *Forwarder) Ask(ctx context.Context, batch *leasev1.KeepAliveBatch) (*leasev1.KeepAliveAnswer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	to := target{batch.GetInstance(), batch.GetIncarnation()}
	instance, err := f.connect(ctx, to, once(ctx, &leasev1.ForwardedRequest{KeepAlives: batch}))
	if err != nil {
		return nil, err
	}
	for {
		response, err := instance.Recv()
		if err != nil {
			return nil, to.disconnected()
		}
		if answers := response.GetAnswers().GetAnswers(); len(answers) > 0 { // otherwise it only returns credit
			return answers[0], nil
		}
	}
}
