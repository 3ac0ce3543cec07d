package contract

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// taker is what a connection within one process offers to proxies instead of batches.
type taker interface {
	Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64)
	Cancel(id uint64)
}

// caller speaks Consensus.Calls as a proxy does, one batch at a time, or has a taker take the calls.
type caller struct {
	t      *testing.T
	taker  taker // nil: the stream does it
	stream consensusv1.Consensus_CallsClient
	cancel context.CancelFunc
	late   *time.Timer // of the wait for the next answers
	id     uint64
	taken  uint64
}

func newCaller(t *testing.T, conn grpc.ClientConnInterface) *caller {
	t.Helper()
	ctx, cancel, late := withTimeout(t)
	stream, err := consensusv1.NewConsensusClient(conn).Calls(ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&consensusv1.CallBatch{Hello: &consensusv1.Hello{Version: 1, Name: t.Name()}}))
	first, err := stream.Recv()
	require.NoError(t, err)
	require.NotZero(t, first.GetHello().GetClusterId())
	require.NotZero(t, first.GetHello().GetMemberId())
	late.Stop()
	taker, _ := conn.(taker)
	return &caller{t: t, taker: taker, stream: stream, cancel: cancel, late: late}
}

// close ends the stream and waits until it has ended.
func (c *caller) close() {
	c.t.Helper()
	c.late.Reset(waitTimeout)
	require.NoError(c.t, c.stream.CloseSend())
	for {
		if _, err := c.stream.Recv(); err != nil {
			require.ErrorIs(c.t, err, io.EOF)
			break
		}
	}
	c.cancel()
}

// do sends calls as one batch and gives their answers in the order of the calls.
func (c *caller) do(calls ...*consensusv1.Call) []*consensusv1.Answer {
	c.t.Helper()
	c.late.Reset(waitTimeout)
	defer c.late.Stop()
	if c.taker != nil {
		return c.take(calls)
	}
	first := c.id + 1
	for _, call := range calls {
		c.id++
		call.Id = c.id
	}
	require.NoError(c.t, c.stream.Send(&consensusv1.CallBatch{Taken: c.taken, Calls: calls}))
	answers := make([]*consensusv1.Answer, len(calls))
	for missing := len(calls); missing > 0; {
		batch, err := c.stream.Recv()
		require.NoError(c.t, err)
		for _, answer := range batch.GetAnswers() {
			require.Nil(c.t, answers[answer.GetId()-first], "answered twice")
			answers[answer.GetId()-first] = answer
			missing--
		}
		if len(batch.GetAnswers()) > 0 {
			c.taken++
			require.NoError(c.t, c.stream.Send(&consensusv1.CallBatch{Taken: c.taken}))
		}
	}
	return answers
}

// take does the same without the stream.
func (c *caller) take(calls []*consensusv1.Call) []*consensusv1.Answer {
	c.t.Helper()
	outcomes := make([]chan *consensusv1.Answer, len(calls))
	for i, call := range calls {
		outcomes[i] = make(chan *consensusv1.Answer, 2)
		c.taker.Take(call, func(_ *consensusv1.Call, answer *consensusv1.Answer) { outcomes[i] <- answer })
	}
	answers, ctx := make([]*consensusv1.Answer, len(calls)), bounded(c.t)
	for i, outcome := range outcomes {
		select {
		case answers[i] = <-outcome:
			require.Empty(c.t, outcome, "answered twice")
		case <-ctx.Done():
			require.FailNow(c.t, "no answer")
		}
	}
	return answers
}

// abandon makes a call whose client goes away at once, and gives the answer.
func (c *caller) abandon(call *consensusv1.Call) *consensusv1.Answer {
	c.t.Helper()
	if c.taker != nil {
		outcome := make(chan *consensusv1.Answer, 1)
		c.taker.Cancel(c.taker.Take(call, func(_ *consensusv1.Call, answer *consensusv1.Answer) { outcome <- answer }))
		return <-outcome
	}
	c.late.Reset(waitTimeout)
	defer c.late.Stop()
	c.id++
	call.Id = c.id
	require.NoError(c.t, c.stream.Send(&consensusv1.CallBatch{Taken: c.taken, Calls: []*consensusv1.Call{call}}))
	require.NoError(c.t, c.stream.Send(&consensusv1.CallBatch{Taken: c.taken, Cancelled: []uint64{call.GetId()}}))
	for {
		batch, err := c.stream.Recv()
		require.NoError(c.t, err)
		if answers := batch.GetAnswers(); len(answers) > 0 {
			c.taken++
			require.Len(c.t, answers, 1)
			return answers[0]
		}
	}
}

// put writes and gives the revision.
func (c *caller) put(key, value string) int64 {
	c.t.Helper()
	request := &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
	return read[pb.PutResponse](c.t, c.do(call(c.t, consensusv1.Method_METHOD_PUT, request))[0]).GetHeader().GetRevision()
}

// remove deletes and gives the revision.
func (c *caller) remove(key string) int64 {
	c.t.Helper()
	answer := c.do(call(c.t, consensusv1.Method_METHOD_DELETE_RANGE, &pb.DeleteRangeRequest{Key: []byte(key)}))[0]
	return read[pb.DeleteRangeResponse](c.t, answer).GetHeader().GetRevision()
}

// barrier runs a linearizable read barrier and returns the cluster's position.
func (c *caller) barrier() *consensusv1.ReadBarrierResponse {
	c.t.Helper()
	return read[consensusv1.ReadBarrierResponse](c.t,
		c.do(call(c.t, consensusv1.Method_METHOD_READ_BARRIER, &emptypb.Empty{}))[0])
}

func call(t *testing.T, method consensusv1.Method, request proto.Message) *consensusv1.Call {
	t.Helper()
	data, err := proto.Marshal(request)
	require.NoError(t, err)
	return &consensusv1.Call{Method: method, Request: data}
}

func read[T any, M interface {
	*T
	proto.Message
}](t *testing.T, answer *consensusv1.Answer) M {
	t.Helper()
	require.Zero(t, answer.GetCode(), answer.GetMessage())
	m := M(new(T))
	require.NoError(t, proto.Unmarshal(answer.GetResponse(), m))
	return m
}
