package edge

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
)

// Authentication cannot be enabled yet. These handlers answer as an etcd with authentication off
// does, so clients that are configured with a name and a password continue without them.

// authRevision is etcd's value before any user or role was changed. Users in a restored snapshot do
// not count.
const authRevision = 1

// validated rejects a malformed request with gRPC's error. serve ignores the request's content.
func validated(request proto.Message, serve answering) answering {
	return func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
		if err := proto.Unmarshal(call.Request, request.ProtoReflect().New().Interface()); err != nil {
			return nil, status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
		}
		return serve(ctx, call)
	}
}

func (e *Edge) authenticate(_ context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	if call.RequireLeader && !e.config.Topology.Table().HasLeader() {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return nil, rpctypes.ErrGRPCAuthNotEnabled
}

func authDisable(h *pb.ResponseHeader) proto.Message { return &pb.AuthDisableResponse{Header: h} }

func authStatus(h *pb.ResponseHeader) proto.Message {
	return &pb.AuthStatusResponse{Header: h, AuthRevision: authRevision}
}

// headed answers with a response that needs only the header of a linearizable read.
func (e *Edge) headed(response func(*pb.ResponseHeader) proto.Message) answering {
	return func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
		answer, err := e.config.Calls.Do(ctx, &calls.Call{
			Method: consensusv1.Method_METHOD_FENCE, Class: routing.Linearizable,
			SpanContext: call.SpanContext, RequireLeader: call.RequireLeader,
		})
		if err != nil {
			return nil, err
		}
		var barrier consensusv1.FenceResponse
		if err := proto.Unmarshal(answer.GetResponse(), &barrier); err != nil {
			return nil, err
		}
		data, err := proto.Marshal(response(&pb.ResponseHeader{
			ClusterId: barrier.GetClusterId(), MemberId: barrier.GetMemberId(), Revision: barrier.GetRevision(), RaftTerm: barrier.GetTerm(),
		}))
		return &consensusv1.Answer{Response: data, Revision: barrier.GetRevision()}, err
	}
}
