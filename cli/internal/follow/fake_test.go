package follow_test

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// fakeSource is a source without an auth revision, like etcd 3.4. It sends each event as a fragment.
type fakeSource struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedAuthServer
	pb.UnimplementedMaintenanceServer

	mu        sync.Mutex
	clusterID uint64
	compacted int64
	// history holds the events of revisions 2 and later.
	history [][]*mvccpb.Event
	leases  map[int64]int64
	// unlisted makes the list of leases empty, as on a member that lags.
	unlisted bool
	// breakAfter ends the next watch after so many events, if positive.
	breakAfter int
}

func (s *fakeSource) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// put adds a revision that attaches the keys to a lease.
func (s *fakeSource) put(lease int64, keys ...string) {
	s.change(func() {
		var events []*mvccpb.Event
		for _, key := range keys {
			events = append(events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: int64(len(s.history) + 2), Lease: lease}})
		}
		s.history = append(s.history, events)
	})
}

func (s *fakeSource) Range(_ context.Context, r *pb.RangeRequest) (response *pb.RangeResponse, err error) {
	s.change(func() {
		if r.GetRevision() != 0 && r.GetRevision() < s.compacted {
			err = rpctypes.ErrGRPCCompacted
		}
		response = &pb.RangeResponse{Header: &pb.ResponseHeader{ClusterId: s.clusterID, Revision: int64(len(s.history) + 1)}}
	})
	return response, err
}

func (s *fakeSource) LeaseLeases(context.Context, *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	response := &pb.LeaseLeasesResponse{}
	s.change(func() {
		for id := range s.leases {
			if !s.unlisted {
				response.Leases = append(response.Leases, &pb.LeaseStatus{ID: id})
			}
		}
	})
	return response, nil
}

func (s *fakeSource) LeaseTimeToLive(_ context.Context, r *pb.LeaseTimeToLiveRequest) (response *pb.LeaseTimeToLiveResponse, _ error) {
	s.change(func() { response = &pb.LeaseTimeToLiveResponse{TTL: -1, GrantedTTL: s.leases[r.GetID()]} })
	return response, nil
}

func (*fakeSource) UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	return &pb.AuthUserListResponse{}, nil
}

func (*fakeSource) RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	return &pb.AuthRoleListResponse{}, nil
}

func (s *fakeSource) Watch(stream pb.Watch_WatchServer) error {
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	if request.GetCreateRequest().GetFragment() {
		return status.Error(codes.InvalidArgument, "fragments cost etcd quadratic time")
	}
	var compacted int64
	var left int
	s.change(func() { compacted, left, s.breakAfter = s.compacted, s.breakAfter, 0 })
	next := request.GetCreateRequest().GetStartRevision()
	if next < compacted {
		return stream.Send(&pb.WatchResponse{Canceled: true, CompactRevision: compacted})
	}
	for next = max(next, 2); stream.Context().Err() == nil; time.Sleep(time.Millisecond) {
		var events []*mvccpb.Event
		s.change(func() {
			if int(next-2) < len(s.history) {
				events = s.history[next-2]
				next++
			}
		})
		for i := range events {
			if err := stream.Send(&pb.WatchResponse{Events: events[i : i+1], Fragment: i < len(events)-1}); err != nil {
				return err
			}
			if left--; left == 0 {
				return status.Error(codes.Unavailable, "broken")
			}
		}
	}
	return nil
}

// serve returns a source whose first endpoint is down.
func (s *fakeSource) serve(t *testing.T) *follow.Source {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterKVServer(server, s)
	pb.RegisterWatchServer(server, s)
	pb.RegisterLeaseServer(server, s)
	pb.RegisterAuthServer(server, s)
	pb.RegisterMaintenanceServer(server, s)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	logger := slog.New(slog.DiscardHandler)
	flags := connect.Flags{Endpoints: []string{"unix://" + t.TempDir() + "/absent", l.Addr().String()}}
	client, err := flags.Connect(t.Context(), logger)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return &follow.Source{Client: client, Logger: logger}
}
