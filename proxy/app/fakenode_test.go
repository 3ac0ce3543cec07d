package app_test

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
)

// node is one fake consensus node.
type node struct {
	consensusv1.UnimplementedConsensusServer
	statusv1.UnimplementedNodeServer
	world *world
	id    uint64
	// intercept may answer a call in the node's stead; a nil answer with true gives none.
	mu        sync.Mutex
	intercept func(call *consensusv1.Call) (*consensusv1.Answer, bool)
	streamed  func(call *consensusv1.Call, stream consensusv1.Consensus_StreamServer) error
	cut       chan struct{}
	alarms    []int32 // for Describe
	// silent holds back what Join would say.
	silent atomic.Bool
}

func newNode(w *world, id uint64) *node { return &node{world: w, id: id, cut: make(chan struct{})} }

func (n *node) on(f func(call *consensusv1.Call) (*consensusv1.Answer, bool)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.intercept = f
}

func (n *node) Describe(context.Context, *statusv1.DescribeRequest) (*statusv1.DescribeResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return &statusv1.DescribeResponse{Alarms: n.alarms}, nil
}

// cutStreams breaks every Calls stream.
func (n *node) cutStreams() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.cut)
	n.cut = make(chan struct{})
}

func (n *node) Join(stream consensusv1.Consensus_JoinServer) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		n.world.mu.Lock()
		topology, changed := proto.Clone(n.world.topology).(*consensusv1.Topology), n.world.changed
		n.world.mu.Unlock()
		topology.MemberId = n.id
		if !n.silent.Load() {
			topology.Release = version.Holdfast
			if err := stream.Send(topology); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ticker.C:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

func (n *node) Calls(stream consensusv1.Consensus_CallsServer) error {
	n.mu.Lock()
	cut := n.cut
	n.mu.Unlock()
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if id := first.GetHello().GetClusterId(); id != clusterID {
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", clusterID, id)
	}
	hello := &consensusv1.Hello{Version: 1, ClusterId: clusterID, MemberId: n.id}
	if err := stream.Send(&consensusv1.AnswerBatch{Hello: hello}); err != nil {
		return err
	}
	limits := flowcontrol.Limits{QueueItems: 1e5, QueueBytes: 1 << 30, BatchItems: 100, BatchBytes: 1 << 20}
	lane := flowcontrol.NewLane(limits,
		func(a *consensusv1.Answer) int { return len(a.GetResponse()) })
	go func() {
		for {
			batch, err := lane.Next(ctx)
			if err != nil {
				return
			}
			if stream.Send(&consensusv1.AnswerBatch{Taken: batch.Taken, Answers: batch.Items}) != nil {
				return
			}
		}
	}()
	batches := make(chan *consensusv1.CallBatch)
	go func() {
		defer cancel()
		for {
			batch, err := stream.Recv()
			if err != nil {
				return
			}
			select {
			case batches <- batch:
			case <-ctx.Done():
				return
			}
		}
	}()
	for {
		select {
		case batch := <-batches:
			lane.Taken(batch.GetTaken())
			if len(batch.GetCalls()) == 0 {
				continue
			}
			lane.Received()
			for _, call := range batch.GetCalls() {
				if answer := n.answer(call); answer != nil {
					answer.Id = call.GetId()
					_ = lane.Put(answer)
				}
			}
		case <-cut:
			return status.Error(codes.Unavailable, "cut")
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *node) answer(call *consensusv1.Call) *consensusv1.Answer {
	n.mu.Lock()
	intercept := n.intercept
	n.mu.Unlock()
	if intercept != nil {
		if answer, done := intercept(call); done {
			return answer
		}
	}
	return n.world.answer(n.id, call)
}

// ok encodes a response.
func ok(m proto.Message, revision int64) *consensusv1.Answer {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	return &consensusv1.Answer{Response: b, Revision: revision}
}

func (w *world) answer(id uint64, call *consensusv1.Call) *consensusv1.Answer {
	// A fake node reaches no owner, so it proposes nothing and leaves no note.
	// A revoke then has the same notes at every distance.
	if call.GetMethod() == consensusv1.Method_METHOD_BLOCK_AND_REVOKE {
		return &consensusv1.Answer{}
	}
	w.note("n%d %s", id, call.GetMethod().String()[len("METHOD_"):])
	header := func() *pb.ResponseHeader {
		w.mu.Lock()
		defer w.mu.Unlock()
		return &pb.ResponseHeader{ClusterId: clusterID, MemberId: id, Revision: w.revision, RaftTerm: w.topology.GetTerm()}
	}
	switch call.GetMethod() {
	case consensusv1.Method_METHOD_PUT:
		var put pb.PutRequest
		if proto.Unmarshal(call.GetRequest(), &put) != nil || len(put.GetKey()) == 0 {
			return &consensusv1.Answer{Code: uint32(codes.InvalidArgument), Message: "etcdserver: key is not provided", NotProposed: true}
		}
		revision := w.put(string(put.GetKey()), string(put.GetValue()), call.GetSpanContext())
		return ok(&pb.PutResponse{Header: header()}, revision)
	case consensusv1.Method_METHOD_RANGE:
		h := header()
		return ok(&pb.RangeResponse{Header: h, Count: call.GetMinRevision()}, h.Revision)
	case consensusv1.Method_METHOD_TXN: // who answered, and what for
		h := header()
		h.Revision = call.GetMinRevision()
		return ok(&pb.TxnResponse{Header: h}, 0)
	case consensusv1.Method_METHOD_READ_BARRIER:
		h := header()
		w.mu.Lock()
		defer w.mu.Unlock()
		return ok(&consensusv1.ReadBarrierResponse{
			ClusterId: clusterID, MemberId: id, Term: h.RaftTerm, Revision: h.Revision, CompactRevision: w.compact,
		}, h.Revision)
	case consensusv1.Method_METHOD_LEASE_REVOKE:
		var request pb.LeaseRevokeRequest
		switch _ = proto.Unmarshal(call.GetRequest(), &request); request.GetID() {
		case 0, 405:
			return &consensusv1.Answer{Code: uint32(codes.NotFound), Message: "etcdserver: requested lease not found"}
		case 408:
			return &consensusv1.Answer{Code: uint32(codes.Unavailable), Message: "etcdserver: request timed out"}
		}
		answer := ok(&pb.LeaseRevokeResponse{Header: header()}, 0)
		answer.LeaseEpoch = w.leaseEpoch
		return answer
	case consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE:
		var request pb.LeaseTimeToLiveRequest
		_ = proto.Unmarshal(call.GetRequest(), &request)
		response := &pb.LeaseTimeToLiveResponse{Header: header(), ID: request.GetID(), TTL: 60, GrantedTTL: 60}
		w.mu.Lock()
		defer w.mu.Unlock()
		if request.GetID() == 404 || request.GetID() == 405 && w.lapsed {
			response.TTL, response.GrantedTTL = -1, 0
		}
		w.lapsed = w.lapsed || request.GetID() == 405
		return ok(response, 0)
	default:
		return &consensusv1.Answer{Code: uint32(codes.Unimplemented), Message: "not here"}
	}
}
