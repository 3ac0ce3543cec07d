package api

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/request"
	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/credit"
	"github.com/holdfastdb/holdfast/services/methods"
)

// ProtocolVersion is the version of the Calls protocol that this node speaks.
const ProtocolVersion = 1

// answerLimits bound the queue of answers to one proxy. Past its bytes further large answers wait for room, as some clients read a lot at once:
// up to deferredBytesMax for all proxies together, beyond which they are withheld. Small ones, as those to writes are, do not wait behind them.
// Where nothing has left the queue for stallTimeout, and nothing large is on its way, the proxy does not read any more: its stream ends, and it
// finds out what became of its calls by asking again.
var answerLimits = credit.Limits{QueueItems: 1 << 17, QueueBytes: 256 << 20, SmallBytes: 1 << 10, BatchItems: 4096, BatchBytes: 1 << 20}

const (
	stallTimeout = 10 * time.Second
	// linkBytesPerSecondMin is the least, in bytes per second, that a proxy's network may carry without its stream being ended for that.
	linkBytesPerSecondMin = 10 << 20
	deferredBytesMax      = 1 << 30
	// deferredOverhead is what each of those takes beside its response.
	deferredOverhead = 4 << 10
	// answerBytesMax is what a message of gRPC can have, less what is around an answer.
	answerBytesMax = math.MaxInt32 - 1<<10
)

// Calls serves one proxy.
func (s *Server) Calls(stream consensusv1.Consensus_CallsServer) error {
	first, err := stream.Recv()
	if err != nil {
		return backend.EndOfStream(err)
	}
	if err := s.checkHello(first.GetHello()); err != nil {
		return err
	}
	hello := &consensusv1.Hello{Version: ProtocolVersion, ClusterId: s.backend.ClusterID, MemberId: s.backend.MemberID}
	if err := stream.Send(&consensusv1.AnswerBatch{Hello: hello}); err != nil {
		return err
	}
	queue := newAnswerQueue()
	defer queue.Close() // answers that come later reach nobody
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	// The first of the two that ends, or an answer that found no room, ends the stream. Nobody waits for the receiver: it sits
	// in Recv, which returns when the handler has.
	ended, overflow := make(chan error, 2), make(chan error, 1)
	c := &callStream{ctx: ctx, server: s, stream: stream, queue: queue, overflow: overflow, inFlight: newInFlight(inFlightCallsMax, inFlightBytesMax)}
	go func() { ended <- c.send(ctx) }()
	go func() { ended <- c.receive(ctx, first) }()
	select {
	case err := <-ended:
		return backend.EndOfStream(err)
	case err := <-overflow:
		return err
	}
}

func newAnswerQueue() *credit.Lane[*consensusv1.Answer] {
	return credit.NewLane(answerLimits, func(a *consensusv1.Answer) int { return len(a.GetResponse()) + len(a.GetMessage()) + 32 })
}

func (s *Server) checkHello(hello *consensusv1.Hello) error {
	switch {
	case hello == nil:
		return status.Error(codes.InvalidArgument, "the first message of a Calls stream carries no hello")
	case hello.GetVersion() != ProtocolVersion:
		return status.Errorf(codes.FailedPrecondition, "protocol version %d is not spoken here, %d is", hello.GetVersion(), ProtocolVersion)
	case hello.GetClusterId() != 0 && hello.GetClusterId() != s.backend.ClusterID:
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", s.backend.ClusterID, hello.GetClusterId())
	}
	return nil
}

// callStream is one proxy's stream.
type callStream struct {
	ctx      context.Context //nolint:containedctx // of the stream
	server   *Server
	stream   consensusv1.Consensus_CallsServer
	queue    *credit.Lane[*consensusv1.Answer]
	inFlight *inFlight
	cancels  request.Cancels
	overflow chan<- error // capacity 1
	// arrival is when the large answers that were sent last have arrived even on a slow network; nil if there were none. The proxy says nothing
	// of them before.
	deliveredBy atomic.Pointer[time.Time]
}

func (c *callStream) send(ctx context.Context) error {
	var last, before int // bytes of large answers, which go alone: two batches may be on their way
	for {
		batch, err := c.queue.Next(ctx)
		if err != nil {
			return err
		}
		if len(batch.Items) > 0 {
			last, before = len(batch.Items[0].GetResponse()), last
			if last+before > linkBytesPerSecondMin {
				deliveredBy := time.Now().Add(time.Duration((last+before)/linkBytesPerSecondMin) * time.Second)
				c.deliveredBy.Store(&deliveredBy)
			}
		}
		if err := c.stream.Send(&consensusv1.AnswerBatch{Taken: batch.Taken, Answers: batch.Items}); err != nil {
			return err
		}
	}
}

// receive takes batches until the stream ends. While too many calls are unanswered it takes no further one, and the proxy's
// credit runs out; every call is answered within a bound of time, so that does not last.
func (c *callStream) receive(ctx context.Context, batch *consensusv1.CallBatch) error {
	for {
		c.queue.Taken(batch.GetTaken())
		for _, id := range batch.GetCancelled() {
			c.cancels.Cancel(id)
		}
		if calls := batch.GetCalls(); len(calls) > 0 {
			bytes := 0
			for _, call := range calls {
				bytes += len(call.GetRequest())
			}
			if err := c.inFlight.begin(ctx, len(calls), bytes); err != nil {
				return err
			}
			c.queue.Received()
			c.server.Dispatch(ctx, calls, &c.cancels, c.answer)
		}
		var err error
		if batch, err = c.stream.Recv(); err != nil {
			return fmt.Errorf("receiving calls: %w", err)
		}
	}
}

// answer is the stream's reply.
func (c *callStream) answer(call *consensusv1.Call, answer *consensusv1.Answer) {
	c.inFlight.end(len(call.GetRequest()))
	if len(answer.GetResponse()) > answerBytesMax { // the stream could not carry it, for nobody
		answer = withheld(call, "the answer is larger than a message can be")
	}
	if err := c.queue.Put(answer); !errors.Is(err, credit.ErrFull) {
		return
	}
	bytes := int64(len(answer.GetResponse()) + deferredOverhead)
	if c.server.deferredBytes.Add(bytes) > deferredBytesMax {
		c.server.deferredBytes.Add(-bytes)
		if len(answer.GetResponse()) > answerLimits.SmallBytes {
			answer = withheld(call, "too many large answers wait for their proxies")
		}
		if err := c.queue.Put(answer); errors.Is(err, credit.ErrFull) { // of answers of any size
			c.abort()
		}
		return
	}
	go c.deferAnswer(answer, bytes)
}

// withheld stands for a large answer that does not go out. A read is refused. A write was carried out, which must not look like a refusal: its
// client gets the code that leaves the outcome open.
func withheld(call *consensusv1.Call, why string) *consensusv1.Answer {
	code, message := codes.ResourceExhausted, "holdfast: "+why+": ask for less at a time"
	if wrote(call) {
		code, message = codes.Unavailable, "holdfast: the write was carried out, but "+why
	}
	return &consensusv1.Answer{Id: call.GetId(), Code: uint32(code), Message: message}
}

// wrote tells whether a call with a large answer has changed anything.
func wrote(call *consensusv1.Call) bool {
	if call.GetMethod() == consensusv1.Method_METHOD_TXN {
		txn, err := backend.Decode[pb.TxnRequest](call)
		return err == nil && !mvcc.IsTxnReadOnly(txn)
	}
	return methods.ByID(call.GetMethod()).Writes
}

func (c *callStream) deferAnswer(answer *consensusv1.Answer, bytes int64) {
	defer c.server.deferredBytes.Add(-bytes)
	for {
		if err := c.queue.PutLater(c.ctx, stallTimeout, answer); !errors.Is(err, credit.ErrFull) {
			return
		}
		if deliveredBy := c.deliveredBy.Load(); c.ctx.Err() != nil || deliveredBy == nil || !time.Now().Before(*deliveredBy) {
			c.abort()
			return
		}
	}
}

func (c *callStream) abort() {
	select {
	case c.overflow <- status.Error(codes.ResourceExhausted, "this proxy does not take its answers"):
	default: // it ends already
	}
}
