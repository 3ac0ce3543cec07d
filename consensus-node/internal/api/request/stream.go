package request

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Stream serves a proxy's call that has a streamed response.
func (d *Dispatcher) Stream(request *consensusv1.StreamCall, stream consensusv1.Consensus_StreamServer) error {
	if want := request.GetClusterId(); want != 0 && want != d.backend.ClusterID {
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", d.backend.ClusterID, want)
	}
	p := &progress{}
	p.init(stream.Context(), request.GetCall(), time.Now())
	defer func() {
		if data, err := p.stages(d.backend, stage.Now()).Encode().MarshalVT(); err == nil {
			stream.SetTrailer(metadata.Pairs(stage.Trailer, string(data)))
		}
	}()
	return d.ServeStream(p, request.GetCall(), func(message proto.Message, revision int64) error {
		defer stage.Begin(p, stage.Stage{Name: stage.Send})()
		if part, ok := message.(*consensusv1.StreamPart); ok { // encoded already
			return stream.Send(part)
		}
		data, err := d.backend.Marshal(message)
		if err != nil {
			return status.Error(codes.Internal, "response cannot be encoded")
		}
		return stream.Send(&consensusv1.StreamPart{Response: data, Revision: revision})
	})
}

// ServeStream runs a call that has a streamed response, and returns the error for the client.
func (d *Dispatcher) ServeStream(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	span := d.backend.StartSpan(call, "holdfast.consensus/stream", time.Now())
	if span != nil {
		defer span.End()
	}
	err := d.admit(call, fromStream, d.role())
	if err == nil {
		err = d.authorizeStream(ctx, call)
	}
	if err == nil {
		switch h := d.handler(call.GetMethod()); {
		case h.stream != nil:
			err = h.stream(ctx, call, d.whilePermitted(call, send))
		case h.readKind != backend.RequestOther: // Range and Txn
			err = d.sendParts(ctx, call, d.whilePermitted(call, send))
		default:
			err = status.Errorf(codes.Unimplemented, "%s is not a streaming method", call.GetMethod())
		}
	}
	return d.backend.MapError(ctx, call.GetMethod().String(), err)
}

// whilePermitted repeats the permission check before each message. The state that it checks is at least as
// new as the message's data, which the state that admitted the call may not be.
func (d *Dispatcher) whilePermitted(call *consensusv1.Call, send backend.SendFunc) backend.SendFunc {
	return func(message proto.Message, revision int64) error {
		if v, _, refusal := d.decide(d.backend.Node.State(), call, true); v != allow {
			return refusal
		}
		return send(message, revision)
	}
}
