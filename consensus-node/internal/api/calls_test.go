package api

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// A stream takes no further batch while too many of its calls are unanswered, and goes on when they are.
func TestCallsInFlightAreBounded(t *testing.T) {
	f := newInFlight(3, 100)
	require.NoError(t, f.begin(t.Context(), 2, 10))
	require.NoError(t, f.begin(t.Context(), 2, 200), "one batch may exceed the bound")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, f.begin(ended, 1, 1), context.Canceled)
	took := make(chan error, 1)
	go func() { took <- f.begin(t.Context(), 1, 1) }()
	f.end(10)
	f.end(0)
	select {
	case <-took:
		t.Fatal("the bytes are still too many")
	case <-time.After(20 * time.Millisecond):
	}
	f.end(200)
	require.NoError(t, <-took)
}

// stalled is a stream whose peer sends one thing and then is silent, and takes nothing.
type stalled struct {
	consensusv1.Consensus_CallsServer
	ctx    context.Context
	hello  chan *consensusv1.CallBatch
	closed chan struct{} // closed by the test when the handler has returned, as a server ends a stream
}

func (s *stalled) Context() context.Context            { return s.ctx }
func (s *stalled) Send(*consensusv1.AnswerBatch) error { return nil }
func (s *stalled) Recv() (*consensusv1.CallBatch, error) {
	select {
	case batch := <-s.hello:
		return batch, nil
	case <-s.closed:
		return nil, status.Error(codes.Canceled, "the handler has returned")
	}
}

// An answer that finds no capacity ends the stream at once, although its peer says nothing any more.
func TestOverflowEndsASilentStream(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, overflow := narrowStream(t)
		began := time.Now()
		for range 3 {
			c.answer(&consensusv1.Call{}, &consensusv1.Answer{})
		}
		require.Equal(t, codes.ResourceExhausted, status.Code(<-overflow))
		require.Equal(t, time.Duration(stallTimeout), time.Since(began))
	})
}

// narrowStream has capacity for one answer, and three calls in flight.
func narrowStream(t *testing.T) (*callStream, <-chan error) {
	t.Helper()
	overflow := make(chan error, 1)
	queue := flowcontrol.NewLane(
		flowcontrol.Limits{QueueItems: 1, QueueBytes: 1, BatchItems: 1, BatchBytes: 1},
		func(*consensusv1.Answer) int { return 1 },
	)
	c := &callStream{ctx: t.Context(), server: &Server{backend: &backend.Backend{}}, queue: queue, inFlight: newInFlight(10, 10), overflow: overflow}
	require.NoError(t, c.inFlight.begin(t.Context(), 3, 0))
	return c, overflow
}

// Answers that come faster than the proxy reads wait for it, and nobody's call is lost for that.
func TestAnswersWaitForCapacity(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, overflow := narrowStream(t)
		for id := range uint64(3) {
			c.answer(&consensusv1.Call{}, &consensusv1.Answer{Id: id + 1})
		}
		var got []uint64
		for taken := range uint64(3) {
			time.Sleep(time.Duration(stallTimeout) / 2) // longer than that in all
			batch, err := c.queue.Next(t.Context())
			require.NoError(t, err)
			got = append(got, batch.Items[0].GetId())
			c.queue.Taken(taken + 1)
		}
		require.ElementsMatch(t, []uint64{1, 2, 3}, got)
		synctest.Wait()
		require.Empty(t, overflow)
		require.Zero(t, c.server.deferredBytes.Load())
	})
}

// The end of a stream's context ends its handler, with nothing left behind.
func TestCallsEndWithTheirContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stream := &stalled{ctx: ctx, hello: make(chan *consensusv1.CallBatch, 1), closed: make(chan struct{})}
	stream.hello <- &consensusv1.CallBatch{Hello: &consensusv1.Hello{Version: ProtocolVersion}}
	ended := make(chan error, 1)
	go func() { ended <- (&Server{backend: &backend.Backend{}}).Calls(stream) }()
	cancel()
	require.NoError(t, <-ended)
	close(stream.closed)
}

// megabyte is the response of all large answers of a test: what they are counted for need not be there.
var megabyte = make([]byte, 1<<20)

// queueAnswers and deferredAnswers are about how many large answers have capacity in the queue and behind it.
const (
	queueAnswers    = 256
	deferredAnswers = deferredBytesMax / (1<<20 + deferredOverhead)
)

// wideStream has the capacity that a stream of a real server has.
func wideStream(t *testing.T, server *Server) (*callStream, <-chan error) {
	t.Helper()
	overflow := make(chan error, 1)
	c := &callStream{ctx: t.Context(), server: server, queue: newAnswerQueue(nil), inFlight: newInFlight(1<<20, 1), overflow: overflow}
	require.NoError(t, c.inFlight.begin(t.Context(), 1<<20, 0))
	return c, overflow
}

func (c *callStream) answerMany(n int, response []byte) {
	for range n {
		c.answer(&consensusv1.Call{}, &consensusv1.Answer{Response: response})
	}
	synctest.Wait()
}

// readOut takes n answers as a slow proxy does, and counts the large ones, the small ones and the refusals.
func (c *callStream) readOut(t *testing.T, n int) (large, small, refused int) {
	t.Helper()
	for taken := uint64(1); large+small+refused < n; taken++ {
		time.Sleep(time.Duration(stallTimeout) / 10)
		batch, err := c.queue.Next(t.Context())
		require.NoError(t, err)
		for _, answer := range batch.Items {
			switch {
			case answer.GetCode() == uint32(codes.ResourceExhausted):
				refused++
			case len(answer.GetResponse()) == len(megabyte):
				large++
			default:
				small++
			}
		}
		c.queue.Taken(taken)
	}
	return large, small, refused
}

// A proxy whose clients read more than there is capacity for loses neither its stream nor the answer to any write.
func TestSmallAnswersPassLargeOnes(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, overflow := wideStream(t, &Server{backend: &backend.Backend{}})
		c.answerMany(queueAnswers+deferredAnswers, megabyte)
		c.answerMany(1000, megabyte)
		c.answerMany(1000, make([]byte, 40))
		require.Empty(t, overflow)
		large, small, refused := c.readOut(t, queueAnswers+deferredAnswers+2000)
		require.InDelta(t, queueAnswers+deferredAnswers, large, 1)
		require.Equal(t, 1000, small)
		require.InDelta(t, 1000, refused, 1)
		require.Empty(t, overflow)
	})
}

// A client may retry a write that was refused for lack of capacity, so an executed write must never
// get that error.
func TestAWriteWithoutCapacityForItsAnswerIsNotRefused(t *testing.T) {
	txn := func(op *pb.RequestOp) []byte {
		request, err := proto.Marshal(&pb.TxnRequest{Success: []*pb.RequestOp{op}})
		require.NoError(t, err)
		return request
	}
	reads := txn(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}})
	deletes := txn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k")}}})
	testutil.Simulate(t, func(t *testing.T) {
		c, overflow := wideStream(t, &Server{backend: &backend.Backend{}})
		c.answerMany(queueAnswers+deferredAnswers+1, megabyte)
		calls := []*consensusv1.Call{
			{Method: consensusv1.Method_METHOD_RANGE},
			{Method: consensusv1.Method_METHOD_TXN, Request: reads},
			{Method: consensusv1.Method_METHOD_TXN, Request: deletes},
			{Method: consensusv1.Method_METHOD_DELETE_RANGE},
			{Method: consensusv1.Method_METHOD_PUT},
		}
		for i, call := range calls {
			call.Id = uint64(i) + 1
			c.answer(call, &consensusv1.Answer{Id: call.GetId(), Response: megabyte})
		}
		synctest.Wait()
		require.Empty(t, overflow)
		got := map[uint64]codes.Code{}
		for taken := uint64(1); len(got) < len(calls)-2; taken++ {
			batch, err := c.queue.Next(t.Context())
			require.NoError(t, err)
			for _, answer := range batch.Items {
				if answer.GetId() > 0 {
					got[answer.GetId()] = codes.Code(answer.GetCode())
					require.False(t, answer.GetNotProposed())
				}
			}
			c.queue.Taken(taken)
		}
		require.Equal(t, map[uint64]codes.Code{
			3: codes.Unavailable, 4: codes.Unavailable, 5: codes.Unavailable,
		}, got)
		require.Len(t, c.postponed.reads, 2, "the reads wait")
	})
}

// However many proxies do not read, what waits for them is bounded for the whole process.
func TestStreamsShareTheCapacityBehindTheirQueues(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		server := &Server{backend: &backend.Backend{}}
		a, _ := wideStream(t, server)
		b, _ := wideStream(t, server)
		const each = queueAnswers + deferredAnswers*2/3
		a.answerMany(each, megabyte)
		b.answerMany(each, megabyte)
		large, _, refused := b.readOut(t, each)
		require.InDelta(t, queueAnswers+deferredAnswers/3, large, 2)
		require.InDelta(t, deferredAnswers/3, refused, 2)
	})
}

// absorbing is a stream to a proxy behind a network that takes everything at once, and then needs its time.
type absorbing struct {
	consensusv1.Consensus_CallsServer
}

func (absorbing) Send(*consensusv1.AnswerBatch) error { return nil }

// A proxy says nothing of an answer before it has it whole. Who waits behind two that take long on their way waits longer than for a proxy that
// does not read.
func TestAnswersWaitForLargeOnesOnASlowLink(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, overflow := narrowStream(t)
		require.NoError(t, c.inFlight.begin(t.Context(), 3, 0))
		c.stream = absorbing{}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.send(ctx) }()
		const takes = 2 * time.Duration(stallTimeout)
		large := make([]byte, linkBytesPerSecondMin*int(takes/time.Second)/2)
		c.answerMany(1, large)
		c.answerMany(1, large)
		c.answerMany(2, nil) // one fills the queue, and one waits for capacity
		time.Sleep(takes - time.Second)
		require.Empty(t, overflow)
		c.queue.Taken(2)
		synctest.Wait()
		require.Zero(t, c.server.deferredBytes.Load(), "it has found room")

		c.answerMany(2, nil)
		began := time.Now()
		require.Equal(t, codes.ResourceExhausted, status.Code(<-overflow), "nothing large is on its way")
		require.Equal(t, time.Duration(stallTimeout), time.Since(began))
		cancel()
		<-ended
	})
}
