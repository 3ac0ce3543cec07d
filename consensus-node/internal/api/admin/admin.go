// Package admin serves etcd's KV, Cluster, Maintenance and Auth services on a node's admin port, so that
// an operator can address one particular member. Its calls take the same path as those of a proxy.
package admin

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/request"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// Register adds the services to a server. With certAuth, a client's verified certificate names its user. If
// memory is nil, responses are not charged.
func Register(registrar grpc.ServiceRegistrar, dispatcher *request.Dispatcher, certAuth bool, memory *Memory) {
	for _, name := range []protoreflect.Name{"KV", "Cluster", "Maintenance", "Auth"} {
		service := pb.File_rpc_proto.Services().ByName(name)
		desc := &grpc.ServiceDesc{ServiceName: string(service.FullName()), HandlerType: (*any)(nil), Metadata: pb.File_rpc_proto.Path()}
		for m := range api.Methods() {
			if m.Service != desc.ServiceName {
				continue
			}
			schema := service.Methods().ByName(protoreflect.Name(m.Name))
			r := rpc{
				dispatcher: dispatcher, memory: memory, certAuth: certAuth, method: m,
				input: messageType(schema.Input()), output: messageType(schema.Output()),
			}
			if m.ServerStreams {
				desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: m.Name, Handler: r.handleStream, ServerStreams: true})
			} else {
				desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: m.Name, Handler: r.handleUnary})
			}
		}
		registrar.RegisterService(desc, dispatcher)
	}
}

func messageType(message protoreflect.MessageDescriptor) protoreflect.MessageType {
	found, err := protoregistry.GlobalTypes.FindMessageByName(message.FullName())
	if err != nil {
		panic(err) // the generated package registers all of its messages
	}
	return found
}

// rpc serves one method.
type rpc struct {
	dispatcher    *request.Dispatcher
	memory        *Memory // may be nil
	certAuth      bool
	method        api.Method
	input, output protoreflect.MessageType
}

//nolint:revive // gRPC fixes the order of the arguments
func (r rpc) handleUnary(server any, ctx context.Context, receive func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
	in := r.input.New().Interface()
	if err := receive(in); err != nil {
		if code := status.Code(err); code == codes.ResourceExhausted || code == codes.Internal { // too large or malformed
			r.dispatcher.Audit(ctx, &consensusv1.Call{Method: r.method.ID, Credentials: r.credentials(ctx)}, true)(nil, err)
		}
		return nil, err
	}
	if interceptor == nil {
		return r.unary(ctx, in)
	}
	return interceptor(ctx, in, &grpc.UnaryServerInfo{Server: server, FullMethod: r.method.FullName()}, r.unary)
}

func (r rpc) unary(ctx context.Context, in any) (any, error) {
	call, err := r.newCall(ctx, in.(proto.Message))
	if err != nil {
		return nil, err
	}
	audit := r.dispatcher.Audit(ctx, call, false)
	answer, reserved, err := r.serve(ctx, call)
	defer reserved.release()
	switch {
	case ctx.Err() != nil:
		err = status.FromContextError(ctx.Err()).Err()
	case err == nil:
		err = status.Error(codes.Code(answer.GetCode()), answer.GetMessage()) // nil for code OK
	}
	audit(answer, err)
	if err != nil {
		return nil, err
	}
	return r.respond(answer.GetResponse(), reserved)
}

// respond returns the message for an encoded response. reserved may be nil.
func (r rpc) respond(response []byte, reserved *reservation) (any, error) {
	if reserved != nil {
		return reserved.send(response), nil
	}
	out := r.output.New().Interface()
	if err := proto.Unmarshal(response, out); err != nil {
		return nil, status.Errorf(codes.Internal, "response cannot be decoded: %v", err)
	}
	return out, nil
}

// serve runs a call. If its response is large, serve waits for the memory and runs the call again. The
// caller must release the reservation.
func (r rpc) serve(ctx context.Context, call *consensusv1.Call) (*consensusv1.Answer, *reservation, error) {
	var reserved *reservation
	for {
		answer, err := r.dispatcher.ServeAdmin(ctx, call)
		bytes := answer.GetWithheldBytes()
		if err != nil || bytes == 0 {
			return answer, reserved, err
		}
		reserved.release()
		if reserved, err = r.memory.reserve(ctx, bytes); err != nil {
			return nil, nil, err
		}
		call.ResponseBytesMax = bytes + bytes/8 // it is an estimate
	}
}

func (r rpc) handleStream(_ any, stream grpc.ServerStream) error {
	in := r.input.New().Interface()
	if err := stream.RecvMsg(in); err != nil {
		return err
	}
	call, err := r.newCall(stream.Context(), in)
	if err != nil {
		return err
	}
	audit := r.dispatcher.Audit(stream.Context(), call, false)
	err = r.serveStream(stream, call)
	audit(nil, err)
	return err
}

// serveStream is serve for a streamed response, whose memory is reserved until its last message is written.
func (r rpc) serveStream(stream grpc.ServerStream, call *consensusv1.Call) error {
	var withheldBytes int64
	var reserved *reservation
	send := func(out proto.Message, _ int64) error {
		part, encoded := out.(*consensusv1.StreamPart)
		if !encoded {
			return stream.SendMsg(out)
		}
		withheldBytes = part.GetTotalBytes()
		if withheldBytes > 0 {
			return nil
		}
		page, err := r.respond(part.GetResponse(), reserved)
		if err != nil {
			return err
		}
		return stream.SendMsg(page)
	}
	if err := r.dispatcher.ServeStream(stream.Context(), call, send); err != nil || withheldBytes == 0 {
		return err
	}
	reserved, err := r.memory.reserve(stream.Context(), withheldBytes)
	if err != nil {
		return err
	}
	defer reserved.release()
	call.ResponseBytesMax = 0
	return r.dispatcher.ServeStream(stream.Context(), call, send)
}

func (r rpc) newCall(ctx context.Context, in proto.Message) (*consensusv1.Call, error) {
	data, err := proto.Marshal(in)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "request cannot be encoded: %v", err)
	}
	call := &consensusv1.Call{Method: r.method.ID, Request: data, Credentials: r.credentials(ctx)}
	if r.memory != nil {
		call.ResponseBytesMax = unchargedBytesMax
	}
	return call, nil
}

func (r rpc) credentials(ctx context.Context) *consensusv1.Credentials {
	var commonName []byte
	if client, ok := peer.FromContext(ctx); ok && r.certAuth {
		commonName = api.CommonName(client.AuthInfo)
	}
	return api.Credentials(ctx, commonName)
}
