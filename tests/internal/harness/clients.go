package harness

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

// EnableAuth adds the user root with the password, and enables authentication.
func EnableAuth(tb testing.TB, client *clientv3.Client, password string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), timeout)
	defer cancel()
	_, err := client.UserAdd(ctx, "root", password)
	require.NoError(tb, err)
	_, err = client.UserGrantRole(ctx, "root", "root")
	require.NoError(tb, err)
	_, err = client.AuthEnable(ctx)
	require.NoError(tb, err)
}

// Login returns a client without TLS that authenticates as the user. It is closed when the test ends.
func Login(tb testing.TB, user, password string, endpoints ...string) *clientv3.Client {
	tb.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, Username: user, Password: password,
		DialTimeout: timeout, DialOptions: []grpc.DialOption{dial.Option(), strict.Watches()}, Logger: zap.NewNop(),
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = client.Close() })
	return client
}

// SaveSnapshot writes the file that `etcdctl snapshot save` would write.
func SaveSnapshot(ctx context.Context, conn *grpc.ClientConn, path string) error {
	var data []byte
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{}, grpc.WaitForReady(true))
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		data = append(data, part.GetBlob()...)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}
