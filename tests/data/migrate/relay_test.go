package migrate

import (
	"context"
	"errors"
	"io"
	"net"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// passage is a message on its way through a relay.
type passage struct {
	method string
	// request is the call's latest request. response is nil until the server has answered.
	request, response *emptypb.Empty
}

// decode fills m from a message, all of whose fields are unknown to its type.
func decode[M proto.Message](raw *emptypb.Empty, m M) M {
	_ = proto.Unmarshal(raw.ProtoReflect().GetUnknown(), m) // a message of another type matches no step
	return m
}

// hook sees each message before the relay passes it on. It may block, change the message, or fail the call.
type hook func(ctx context.Context, p passage) error

// relay starts a gRPC server that forwards all calls to a side, and returns its address.
func relay(t *testing.T, to *side, h hook) string {
	t.Helper()
	server := grpc.NewServer(grpc.MaxRecvMsgSize(1<<30), grpc.UnknownServiceHandler(func(_ any, client grpc.ServerStream) error {
		return forward(client, to.conn, h)
	}))
	listener, err := host.Current().Listen(&net.ListenConfig{}, t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func forward(client grpc.ServerStream, conn *grpc.ClientConn, h hook) error {
	ctx, cancel := context.WithCancelCause(client.Context())
	defer cancel(nil)
	method, _ := grpc.Method(ctx)
	incoming, _ := metadata.FromIncomingContext(ctx)
	for key, values := range incoming {
		if key == rpctypes.TokenFieldNameGRPC || strings.HasPrefix(key, "holdfast-") {
			ctx = metadata.AppendToOutgoingContext(ctx, key, values[0])
		}
	}
	server, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.MaxCallRecvMsgSize(1<<30))
	if err != nil {
		return err
	}
	var latest atomic.Pointer[emptypb.Empty]
	go func() {
		for {
			request := &emptypb.Empty{}
			if client.RecvMsg(request) != nil {
				_ = server.CloseSend()
				return
			}
			latest.Store(request)
			if err := h(ctx, passage{method: path.Base(method), request: request}); err != nil {
				cancel(err)
				return
			}
			_ = server.SendMsg(request) // RecvMsg returns the error
		}
	}()
	for {
		response := &emptypb.Empty{}
		switch err := server.RecvMsg(response); {
		case errors.Is(err, io.EOF):
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		}
		if err := h(ctx, passage{method: path.Base(method), request: latest.Load(), response: response}); err != nil {
			return err
		}
		if err := client.SendMsg(response); err != nil {
			return err
		}
	}
}
