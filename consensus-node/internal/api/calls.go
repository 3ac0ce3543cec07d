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
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/data/compression"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
)

// ProtocolVersion is this node's version of the Calls protocol.
const ProtocolVersion = 1

// answerLimits limit the queue of answers to one proxy. When the queue is full, large answers wait outside
// it, up to deferredBytesMax over all proxies, and are replaced with an error beyond that. Small answers,
// such as those to writes, do not wait behind them. If nothing leaves the queue for stallTimeout and no large
// answer is in transit, the proxy has stopped reading. Its stream then ends, and it has to ask again to learn
// the outcome of its calls.
var answerLimits = flowcontrol.Limits{
	QueueItems: 1 << 17, QueueBytes: 256 << 20, SmallBytes: 1 << 10, BatchItems: 4096, BatchBytes: 1 << 20,
}

const (
	stallTimeout = 10 * timing.T
	// linkBytesPerSecondMin is the lowest throughput to a proxy that does not count as a stall.
	linkBytesPerSecondMin = 10 << 20
	deferredBytesMax      = 1 << 30
	// deferredShare lowers deferredBytesMax to that fraction of the memory limit.
	deferredShare = 4
	// deferredOverhead is the memory in bytes, besides its response, of an answer that waits for queue space.
	deferredOverhead = 4 << 10
	// answerBytesMax is gRPC's maximum message size minus the envelope of an answer.
	answerBytesMax = math.MaxInt32 - 1<<10
)

// Calls serves one proxy's stream of call batches.
func (s *Server) Calls(stream consensusv1.Consensus_CallsServer) error {
	first, err := stream.Recv()
	if err != nil {
		return backend.EndOfStream(err)
	}
	if err := s.checkHello(first.GetHello()); err != nil {
		return err
	}
	hello := &consensusv1.Hello{Version: ProtocolVersion, ClusterId: s.backend.ClusterID, MemberId: s.backend.MemberID, Compresses: s.backend.Compress}
	if err := stream.Send(&consensusv1.AnswerBatch{Hello: hello}); err != nil {
		return err
	}
	queue := newAnswerQueue(s.backend.Memory)
	s.answerQueues.Store(queue, nil)
	defer s.answerQueues.Delete(queue)
	defer queue.Close() // later answers are dropped
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	// The stream ends when the sender or the receiver ends, or when the queue overflows. The receiver
	// is not awaited: it blocks in Recv, which returns only after this handler does.
	ended, overflow := make(chan error, 2), make(chan error, 1)
	inFlight := newInFlight(inFlightCallsMax, s.backend.Memory.Scale(inFlightBytesMax))
	c := &callStream{ctx: ctx, server: s, stream: stream, queue: queue, overflow: overflow, inFlight: inFlight}
	go func() { ended <- c.send(ctx) }()
	go func() { ended <- c.receive(ctx, first) }()
	select {
	case err := <-ended:
		return backend.EndOfStream(err)
	case err := <-overflow:
		return err
	}
}

// AnswerBytes returns the size of the answers that wait for their proxies.
func (s *Server) AnswerBytes() int64 {
	bytes := s.deferredBytes.Load()
	for queue := range s.answerQueues.Range {
		lane := queue.(*flowcontrol.Lane[*consensusv1.Answer]) //nolint:forcetypeassert // Calls stores nothing else
		bytes += int64(lane.QueuedBytes())
	}
	return bytes
}

func newAnswerQueue(memory *memory.Budget) *flowcontrol.Lane[*consensusv1.Answer] {
	limits := answerLimits
	limits.QueueBytes = memory.Scale(limits.QueueBytes)
	return flowcontrol.NewLane(
		limits, func(a *consensusv1.Answer) int { return len(a.GetResponse()) + len(a.GetMessage()) + 32 },
	)
}

func (s *Server) checkHello(hello *consensusv1.Hello) error {
	switch {
	case hello == nil:
		return status.Error(codes.InvalidArgument, "the first message of a Calls stream has no hello")
	case hello.GetVersion() != ProtocolVersion:
		return status.Errorf(codes.FailedPrecondition, "protocol version %d is not supported; this node uses version %d", hello.GetVersion(), ProtocolVersion)
	case hello.GetClusterId() != 0 && hello.GetClusterId() != s.backend.ClusterID:
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", s.backend.ClusterID, hello.GetClusterId())
	}
	return nil
}

// callStream is one proxy's stream.
type callStream struct {
	ctx       context.Context //nolint:containedctx // the stream's context
	server    *Server
	stream    consensusv1.Consensus_CallsServer
	queue     *flowcontrol.Lane[*consensusv1.Answer]
	inFlight  *inFlight
	cancels   request.Cancels
	postponed postponed
	// repeatedBytes is the expected size of the answers to the postponed reads that are running again.
	repeatedBytes atomic.Int64
	overflow      chan<- error // capacity 1
	// deliveredBy is when the latest large answers will have arrived even over the slowest link, or nil
	// if there were none. The proxy cannot acknowledge them earlier.
	deliveredBy atomic.Pointer[time.Time]
}

func (c *callStream) send(ctx context.Context) error {
	var last, before int // sizes in the last two batches, which one acknowledgement covers; a large answer travels alone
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
		c.repeatPostponed()
	}
}

// receive reads batches until the stream ends. It pauses while too many calls are unanswered, so the proxy
// runs out of flow-control credit and stops sending. The pause is finite because every call is answered in
// bounded time.
func (c *callStream) receive(ctx context.Context, batch *consensusv1.CallBatch) error {
	var decoder compression.Decoder
	for {
		if err := expandRequests(&decoder, batch); err != nil {
			return status.Errorf(codes.InvalidArgument, "the compressed requests of a batch are malformed: %v", err)
		}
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

// answer queues an answer for the proxy. It is a request.Reply. A large answer to a read of keys is
// dropped while the queue is half full, and the read is postponed.
func (c *callStream) answer(call *consensusv1.Call, answer *consensusv1.Answer) {
	response := answer.GetResponse()
	if len(response) > answerLimits.SmallBytes && (c.room() <= 0 || !c.postponed.empty()) && readsKeys(call) {
		c.postponed.add(call, len(response))
		c.server.backend.Buffers.Put(new(response))
		c.repeatPostponed()
		return
	}
	c.enqueue(call, answer)
}

// room returns how many more bytes the answers to reads may take in the queue.
func (c *callStream) room() int {
	return c.server.backend.Memory.Scale(answerLimits.QueueBytes)/2 - c.queue.QueuedBytes() - int(c.repeatedBytes.Load())
}

// repeatPostponed runs as many postponed reads again as the queue has room for.
func (c *callStream) repeatPostponed() {
	for !c.postponed.empty() && c.room() > 0 {
		read, ok := c.postponed.take()
		if !ok {
			return
		}
		c.repeatedBytes.Add(int64(read.responseBytes))
		reply := func(call *consensusv1.Call, answer *consensusv1.Answer) {
			c.repeatedBytes.Add(-int64(read.responseBytes))
			c.enqueue(call, answer)
		}
		c.server.Dispatch(c.ctx, []*consensusv1.Call{read.call}, &c.cancels, reply)
	}
}

func readsKeys(call *consensusv1.Call) bool {
	method := call.GetMethod()
	return method == consensusv1.Method_METHOD_RANGE || method == consensusv1.Method_METHOD_TXN && !wrote(call)
}

// enqueue queues an answer, or lets it wait for room.
func (c *callStream) enqueue(call *consensusv1.Call, answer *consensusv1.Answer) {
	c.inFlight.end(len(call.GetRequest()))
	if len(answer.GetResponse()) > answerBytesMax { // sending it would break the stream for all calls
		answer = withheld(call, "the response exceeds the maximum message size")
	}
	if err := c.queue.Put(answer); !errors.Is(err, flowcontrol.ErrFull) {
		return
	}
	bytes := int64(len(answer.GetResponse()) + deferredOverhead)
	if c.server.deferredBytes.Add(bytes) > min(deferredBytesMax, c.server.backend.Memory.Limit()/deferredShare) {
		c.server.deferredBytes.Add(-bytes)
		if len(answer.GetResponse()) > answerLimits.SmallBytes {
			answer = withheld(call, "too many large responses are waiting to be sent")
		}
		if err := c.queue.Put(answer); errors.Is(err, flowcontrol.ErrFull) { // full even for small answers
			c.abort()
		}
		return
	}
	go c.deferAnswer(answer, bytes)
}

// withheld returns the error that replaces a large answer. A read is rejected. A write has been
// applied and must not look rejected, so its client gets the code for an unknown outcome.
func withheld(call *consensusv1.Call, why string) *consensusv1.Answer {
	code, message := codes.ResourceExhausted, "holdfast: "+why+": request less data at a time"
	if wrote(call) {
		code, message = codes.Unavailable, "holdfast: the write was applied, but "+why
	}
	return &consensusv1.Answer{Id: call.GetId(), Code: uint32(code), Message: message}
}

// wrote reports whether a call with a large answer changed state.
func wrote(call *consensusv1.Call) bool {
	if call.GetMethod() == consensusv1.Method_METHOD_TXN {
		txn, err := backend.Decode[pb.TxnRequest](call)
		return err == nil && !mvcc.IsTxnReadOnly(txn)
	}
	return api.MethodByID(call.GetMethod()).Writes
}

func (c *callStream) deferAnswer(answer *consensusv1.Answer, bytes int64) {
	defer c.server.deferredBytes.Add(-bytes)
	for {
		err := c.queue.PutLater(c.ctx, c.server.backend.Limits.Timing.Of(stallTimeout), answer)
		if !errors.Is(err, flowcontrol.ErrFull) {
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
	case c.overflow <- status.Error(codes.ResourceExhausted, "the proxy has stopped reading responses"):
	default: // the stream is already ending
	}
}
