package ctl

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/config"
)

// fakeEndpoint answers as the member with the ID, and lists the members.
type fakeEndpoint struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	id      uint64
	members []*pb.Member
}

func (e *fakeEndpoint) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Members: e.members}, nil
}

func (e *fakeEndpoint) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: e.id}, DbSize: 1}, nil
}

func (e *fakeEndpoint) serve(t *testing.T) (address string) {
	t.Helper()
	l, server := listen(t), grpc.NewServer()
	pb.RegisterClusterServer(server, e)
	pb.RegisterMaintenanceServer(server, e)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

func TestHashesOfTheClusterMustComeFromEachMember(t *testing.T) {
	first, second := (&fakeEndpoint{id: 1}).serve(t), (&fakeEndpoint{id: 2}).serve(t)
	proxy, stopped := (&fakeEndpoint{id: 1}).serve(t), listen(t)
	require.NoError(t, stopped.Close())
	check := func(urlOfSecond string, args ...string) error {
		lists := (&fakeEndpoint{members: []*pb.Member{
			{ID: 1, Name: "n1", ClientURLs: []string{first}}, {ID: 2, Name: "n2", ClientURLs: []string{urlOfSecond}},
		}}).serve(t)
		err := checkHashKV(t.Context(), config.Source{Args: append(args, "--endpoints", lists)})
		return err
	}
	require.NoError(t, check(second, "endpoint", "hashkv", "--cluster"))
	require.NoError(t, check(stopped.Addr().String(), "endpoint", "hashkv", "--cluster"), "etcdctl reports that")
	require.ErrorContains(t, check(first, "endpoint", "hashkv", "--cluster"), `members "n1" and "n2" both advertise`)
	require.ErrorContains(t, check(proxy, "e", "--cluster", "ha", "--rev=5", "-w", "json"), "--listen-admin-urls")
	require.NoError(t, check(first, "endpoint", "hashkv"))
	require.NoError(t, check(first, "endpoint", "health", "--cluster"))
}
