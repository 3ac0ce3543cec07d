package edge

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/web/apiclient"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
)

func TestEveryMethodHasARoute(t *testing.T) {
	e := New(Config{})
	routes, streams := e.routes(), e.streams()
	for m := range api.Methods() {
		_, unary := routes[m.Name]
		_, streaming := streams[m.Name]
		if strings.HasPrefix(m.Service, "etcdserverpb.") || strings.HasPrefix(m.Service, "holdfast.") {
			require.Equal(t, m.ServerStreams, streaming, m.FullName())
			require.Equal(t, !m.ServerStreams, unary, m.FullName())
		}
		delete(routes, m.Name)
		delete(streams, m.Name)
	}
	require.Empty(t, routes, "routes without a row in package api")
	require.Empty(t, streams)
}

// The Edge has nothing behind it, so a call that got past the interceptors would panic.
func TestEveryCallPassesTheInterceptors(t *testing.T) {
	deny := func(method string) error { return status.Error(codes.PermissionDenied, method) }
	metrics := NewMetrics(prometheus.NewRegistry(), false)
	e := New(Config{
		Metrics: metrics,
		Unary: func(_ context.Context, _ any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			return nil, deny(info.FullMethod)
		},
		Stream: func(_ any, _ grpc.ServerStream, info *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
			return deny(info.FullMethod)
		},
	})
	sent, received := metrics.Bytes()
	conn := apiclient.New(wire.NewCodec(encoding.GetCodecV2("proto"), sent, received), 1<<10)
	defer conn.Close()
	chain := e.Chain(conn)
	e.Register(chain)
	statusv1.RegisterClusterServer(chain, statusv1.UnimplementedClusterServer{})

	own := statusv1.Cluster_ServiceDesc
	all := []api.Method{{Service: own.ServiceName, Name: own.Methods[0].MethodName}}
	routes, streams := e.routes(), e.streams()
	for m := range api.Methods() {
		if _, unary := routes[m.Name]; unary || streams[m.Name] != nil {
			all = append(all, m)
		}
	}
	for _, m := range all {
		var err error
		if m.ServerStreams {
			stream, openErr := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: m.ClientStreams}, m.FullName())
			require.NoError(t, openErr)
			err = stream.RecvMsg(&emptypb.Empty{})
		} else {
			err = conn.Invoke(t.Context(), m.FullName(), &emptypb.Empty{}, &emptypb.Empty{})
		}
		require.EqualError(t, err, deny(m.FullName()).Error())
	}
}

// descs collects what is registered on it.
type descs map[string]*grpc.ServiceDesc

func (d descs) RegisterService(desc *grpc.ServiceDesc, _ any) { d[desc.ServiceName] = desc }

func TestTheServersOwnInterceptorRuns(t *testing.T) {
	e, registered := New(Config{Metrics: NewMetrics(prometheus.NewRegistry(), false)}), descs{}
	e.Register(e.Chain(registered))
	denied := status.Error(codes.PermissionDenied, "denied")
	require.NotEmpty(t, registered["etcdserverpb.KV"].Methods)
	for _, m := range registered["etcdserverpb.KV"].Methods {
		_, err := m.Handler(e, t.Context(), func(any) error { return nil },
			func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) { return nil, denied })
		require.Equal(t, denied, err, m.MethodName)
	}
}
