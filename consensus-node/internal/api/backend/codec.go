package backend

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// SendFunc sends one message of a streamed response and does not retain it. revision is the revision that the
// message shows, or 0. It blocks on a slow reader, so the caller must hold no read snapshot (node.View)
// during the call, or limit the wait.
type SendFunc func(message proto.Message, revision int64) error

// Message constrains a type parameter to *T, a generated protobuf message.
type Message[T any] interface {
	*T
	proto.Message
}

// Decode decodes a call's request. Its error is a DecodeError.
func Decode[T any, M Message[T]](call *consensusv1.Call) (M, error) {
	request := M(new(T))
	if err := proto.Unmarshal(call.GetRequest(), request); err != nil {
		return nil, DecodeError(call, err)
	}
	return request, nil
}

// DecodeError returns the error that etcd's gRPC server gives for an undecodable request.
func DecodeError(call *consensusv1.Call, err error) error {
	if api.MethodByID(call.GetMethod()).ServerStreams {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
}

// Marshal encodes a response into a buffer from the pool Buffers. The code that sends the response may return
// the buffer to the pool.
func (b *Backend) Marshal(response proto.Message) ([]byte, error) {
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b.Buffers.Take(proto.Size(response)), response)
}

// Answer returns the answer that carries a response.
func (b *Backend) Answer(call *consensusv1.Call, response proto.Message, revision int64) *consensusv1.Answer {
	data, err := b.Marshal(response)
	if err != nil {
		return &consensusv1.Answer{Id: call.GetId(), Code: uint32(codes.Internal), Message: "response cannot be encoded"}
	}
	return &consensusv1.Answer{Id: call.GetId(), Response: data, Revision: revision}
}

// Applied encodes the response of an applied write and adds the cluster and member IDs to its header.
func (b *Backend) Applied(call *consensusv1.Call, outcome propose.Outcome) *consensusv1.Answer {
	if header := HeaderOf(outcome.Response); header != nil {
		header.ClusterId, header.MemberId = b.ClusterID, b.MemberID
		return b.Answer(call, outcome.Response, header.GetRevision())
	}
	return b.Answer(call, outcome.Response, outcome.Revision)
}

// HeaderOf returns the header of an etcd response, or nil if it has none.
func HeaderOf(response proto.Message) *pb.ResponseHeader {
	if r, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return r.GetHeader()
	}
	return nil
}
