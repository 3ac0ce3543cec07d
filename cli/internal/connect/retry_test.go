package connect_test

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
)

// scripted returns a client of one endpoint per script. An endpoint answers its calls with the errors of
// its script in order, where nil is an empty response. It fails any further call for good.
func scripted(t *testing.T, scripts ...[]error) *connect.Client {
	t.Helper()
	flags := &connect.Flags{}
	for _, script := range scripts {
		answers := make(chan error, len(script))
		for _, err := range script {
			answers <- err
		}
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			select {
			case err := <-answers:
				if err != nil {
					return err
				}
				return stream.SendMsg(&pb.RangeResponse{})
			default:
				return status.Error(codes.InvalidArgument, "unexpected call")
			}
		}))
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
		flags.Endpoints = append(flags.Endpoints, l.Addr().String())
	}
	client, err := flags.Connect(t.Context(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestRetrySkipsDamagedMembers(t *testing.T) {
	t.Parallel()
	damaged := status.Error(codes.DataLoss, "holdfast: the database is damaged")
	for name, call := range map[string]func(context.Context, *connect.Client) error{
		"read": func(ctx context.Context, client *connect.Client) error {
			_, err := pb.NewKVClient(client).Range(ctx, &pb.RangeRequest{})
			return err
		},
		"snapshot": func(ctx context.Context, client *connect.Client) error {
			stream, err := pb.NewMaintenanceClient(client).Snapshot(ctx, &pb.SnapshotRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			retry := func(scripts ...[]error) error {
				client := scripted(t, scripts...)
				return connect.Retry(t.Context(), slog.New(slog.DiscardHandler), name, func() error { return call(t.Context(), client) })
			}
			require.NoError(t, retry([]error{damaged}, []error{nil}), "another endpoint answers")
			require.NoError(t, retry([]error{damaged, nil}, []error{damaged}), "all are damaged until one is replaced")
			require.ErrorIs(t, retry([]error{rpctypes.ErrGRPCCorrupt}, []error{nil}), rpctypes.ErrGRPCCorrupt, "an alarm is final")
		})
	}
}
