package edge

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/failure"
)

// reply takes the one answer to a call. It does not block.
type reply func(*consensusv1.Call, *consensusv1.Answer)

// largeRequest is from how many bytes on a request is checked beside those that came with it. A transaction of 2 MB may have a million parts.
const largeRequest = 16 << 10

// dispatch starts the calls of one batch. Writes are queued in their order, but for large ones; the linearizable reads share one read index. The
// long ones among them can be given up by their ids.
func (s *Server) dispatch(ctx context.Context, calls []*consensusv1.Call, long *longCalls, answer reply) {
	a := s.arrive(ctx, long, answer)
	var linear, local []read
	for _, call := range calls {
		if len(call.GetRequest()) > largeRequest {
			go long.alone(call.GetId(), a, waits(call)).startLarge(call) //nolint:contextcheck // each call has its own
			continue
		}
		r := a.start(call) //nolint:contextcheck // what it finds out is for all reads
		if r.long {
			r = long.begin(call.GetId(), r)
		}
		switch {
		case r.call == nil:
		case r.linear:
			linear = append(linear, r)
		default:
			local = append(local, r)
		}
	}
	if len(local) > 0 {
		go s.readLocal(local) //nolint:contextcheck // each read has its own
	}
	if len(linear) > 0 {
		s.readLinear(linear...) //nolint:contextcheck // reads of several streams share a read index
	}
}

// startLarge starts a call while others are received. Only a few are checked at a time: one may take a hundred times its bytes meanwhile.
func (a *arrival) startLarge(call *consensusv1.Call) {
	s := a.server
	select {
	case s.checking <- struct{}{}:
	case <-a.ctx.Done():
		a.answer(call, s.failed(a.ctx, call, a.ctx.Err()))
		return
	}
	r := a.start(call)
	<-s.checking
	switch {
	case r.call == nil:
	case r.linear:
		s.readLinear(r)
	default:
		s.readLocal([]read{r})
	}
}

// Take starts one call of this process's own proxy, and answers it when its outcome is there: before it returns where nothing is to be
// waited for. Between the two there is no stream, so there are no batches either; what the calls of many clients can share they share all
// the same. It goes on when its client has gone, unless Cancel is called with the id.
func (s *Server) Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64) {
	a := s.arrive(context.Background(), &s.long, answer)
	id = s.long.newID()
	call.Id = id
	r := a.start(call)
	if r.long {
		r = s.long.begin(id, r)
	}
	switch {
	case r.call == nil:
	case r.linear:
		s.readLinear(r)
	case r.long:
		go s.readNow(r)
	default:
		a.one[0] = r
		s.readLocal(a.one[:])
	}
	return id
}

// Cancel tells that nobody waits for the answer to a call any more, which Take gave the id. It is answered all the same, maybe with an error.
func (s *Server) Cancel(id uint64) { s.long.end(id) }

// arrival is calls that came together.
type arrival struct {
	server *Server
	ctx    context.Context // of the stream that they came on
	began  time.Time
	answer reply
	long   *longCalls // of the stream
	// onlooker: this member serves no reads.
	onlooker bool
	one      [1]read // room for the read of a call that came alone
}

func (s *Server) arrive(ctx context.Context, long *longCalls, answer reply) *arrival {
	return &arrival{server: s, ctx: ctx, began: time.Now(), answer: answer, long: long, onlooker: s.looksOn()}
}

// start starts a call, unless it is a read: then it gives back what is to be read.
func (a *arrival) start(call *consensusv1.Call) read {
	s := a.server
	if a.onlooker && !servedByLearner(call.GetMethod()) {
		a.answer(call, s.elsewhere(a.ctx, call, 0))
		return read{}
	}
	if call.GetRequireLeader() && s.cfg.Raft.Status().Leader == 0 {
		a.answer(call, s.failed(a.ctx, call, rpctypes.ErrGRPCNoLeader))
		return read{}
	}
	work, err := s.parse(call)
	switch {
	case errors.Is(err, errFull):
		s.refuseFull(a.ctx, call, a.answer)
	case err != nil:
		a.answer(call, s.failed(a.ctx, call, err))
	case work.write != nil:
		s.submit(a, call, work)
	case work.change != nil:
		go s.changeMembers(a.ctx, call, work.change, a.answer)
	case work.task != nil:
		own := a.long.alone(call.GetId(), a, 0)
		if !s.wait(func() { s.runTask(own.ctx, call, work, own.answer) }) {
			own.answer(call, s.failed(own.ctx, call, rpctypes.ErrGRPCRequestTooManyRequests))
		}
	default:
		linear, unsure, method := work.linear, false, call.GetMethod()
		if linear || method == consensusv1.Method_METHOD_RANGE || method == consensusv1.Method_METHOD_TXN { // not what is asked about this member
			if s.lags.refuses(s) {
				a.answer(call, s.elsewhere(a.ctx, call, s.cfg.Raft.Status().Leader))
				return read{}
			}
			unsure = !linear && s.lags.unsure(s)
		}
		long := work.long || work.keys.many(s.cfg.Node.Keys(), call)
		return read{arrival: a, call: call, keys: work.keys, run: work.read, linear: linear || unsure, unsure: unsure, long: long}
	}
	return read{}
}

// looksOn tells whether this member serves no reads: a learner, or one that has not got as far in the log as to be a member. It would
// read from a time before its own; etcd's members serve nobody until then.
func (s *Server) looksOn() bool {
	return s.cfg.Raft.Status().Learner || !s.cfg.Node.Lists(s.cfg.MemberID)
}

// servedByLearner tells what a learner answers: what is asked of it as one member. Its state may lag without bound, so it
// serves no reads.
func servedByLearner(method consensusv1.Method) bool {
	return method == consensusv1.Method_METHOD_STATUS || method == consensusv1.Method_METHOD_HASH_KV ||
		method == consensusv1.Method_METHOD_DEFRAGMENT
}

// marshal encodes a response in memory of its own, which whoever sends it may give back.
func (s *Server) marshal(response proto.Message) ([]byte, error) {
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(s.cfg.Buffers.Take(proto.Size(response)), response)
}

// answer encodes a response.
func (s *Server) answer(call *consensusv1.Call, response proto.Message, revision int64) *consensusv1.Answer {
	data, err := s.marshal(response)
	if err != nil {
		return &consensusv1.Answer{Id: call.GetId(), Code: uint32(codes.Internal), Message: "response cannot be encoded"}
	}
	return &consensusv1.Answer{Id: call.GetId(), Response: data, Revision: revision}
}

// failed encodes an error as the client will see it.
func (s *Server) failed(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	st := status.Convert(s.mapped(ctx, call.GetMethod().String(), err))
	return &consensusv1.Answer{Id: call.GetId(), Code: uint32(st.Code()), Message: st.Message()}
}

// mapped gives the client's error, with a line in the log for what is kept back.
func (s *Server) mapped(ctx context.Context, method string, err error) error {
	return s.failures.Map(ctx, method, waitError(err))
}

// elsewhere encodes that nothing was done with a call here, and who may do it; leader is 0 if nobody is known.
func (s *Server) elsewhere(ctx context.Context, call *consensusv1.Call, leader uint64) *consensusv1.Answer {
	answer := s.failed(ctx, call, rpctypes.ErrGRPCNotLeader)
	answer.NotProposed, answer.Leader = true, leader
	return answer
}

// refused encodes the failure of a write that did not happen and never will. It may be sent elsewhere where only this node's
// part in the cluster was in the way, and here again where there was no room; a time-out is the client's to know.
func (s *Server) refused(ctx context.Context, call *consensusv1.Call, err error) *consensusv1.Answer {
	var notLeader *raftnode.NotLeaderError
	switch {
	case errors.As(err, &notLeader):
		return s.elsewhere(ctx, call, notLeader.Leader)
	case errors.Is(err, raftnode.ErrTooManyUncommitted), errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
		answer := s.failed(ctx, call, rpctypes.ErrGRPCRequestTooManyRequests)
		answer.NotProposed = true
		return answer
	case errors.Is(err, propose.ErrLost):
		return s.elsewhere(ctx, call, s.cfg.Raft.Status().Leader)
	case errors.Is(err, raftnode.ErrDropped), errors.Is(err, raftnode.ErrStopped), errors.Is(err, rpctypes.ErrGRPCStopped):
		return s.elsewhere(ctx, call, 0)
	}
	return s.failed(ctx, call, err)
}

// waitError gives the client's error for a call whose wait ended, or that the store could not serve.
func waitError(err error) error {
	if errors.Is(err, raftnode.ErrStopped) || errors.Is(err, store.ErrClosed) {
		return rpctypes.ErrGRPCStopped
	}
	if errors.Is(err, store.ErrCorrupt) {
		return status.Errorf(codes.DataLoss, "holdfast: %v; %s", err, store.DamageRemedy)
	}
	if errors.Is(err, store.ErrDiskFull) {
		return status.Errorf(codes.ResourceExhausted, "holdfast: %v", store.ErrDiskFull)
	}
	return failure.FromWait(err)
}
