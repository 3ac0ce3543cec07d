package framework_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// emptyCluster answers MemberList.
type emptyCluster struct{ pb.UnimplementedClusterServer }

func (emptyCluster) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{}, nil
}

// A client that is still backing off from a member that has returned makes a working cluster look unavailable.
func TestAClientReconnectsSoonAfterALongOutage(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var listener atomic.Pointer[bufconn.Listener]
		start := func() *grpc.Server {
			server, l := grpc.NewServer(), bufconn.Listen(1<<16)
			pb.RegisterClusterServer(server, emptyCluster{})
			listener.Store(l)
			go func() { _ = server.Serve(l) }() // it ends with Stop
			t.Cleanup(server.Stop)
			return server
		}
		dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return listener.Load().DialContext(ctx)
		})
		server := start()
		client := new(framework.Cluster).ClientWith(t, []grpc.DialOption{dialer}, "member:2379")
		for outage := time.Minute; outage <= 5*time.Minute; outage += time.Minute {
			server.Stop()
			time.Sleep(outage)
			server = start()
			begun := time.Now()
			_, err := client.MemberList(t.Context())
			require.NoError(t, err)
			require.Less(t, time.Since(begun), 2*time.Second, "after an outage of %v", outage)
		}
	})
}
