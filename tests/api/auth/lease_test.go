package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
)

const leaseSeconds = 600

func renew(stream pb.Lease_LeaseKeepAliveClient, id int64) result[*pb.LeaseKeepAliveResponse] {
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the cause of a failure
	return try(stream.Recv())
}

// Background work may add an entry at any time, so the test looks for one series without any.
func keepalivesAddNoEntry(t *testing.T, s *system) {
	s.addUser(t, "renewer", write("/renewer/"))
	c, token := s.as(t, "renewer"), s.login(t, "root")
	id, stream := c.leaseWith(t, "/renewer/key", leaseSeconds), try(c.LeaseKeepAlive(t.Context())).ok(t)
	leader, _ := s.roles(t)
	await(t, "50 keepalives without a Raft entry", func() bool {
		before := s.status(t, leader, token).GetRaftIndex()
		for range 50 {
			require.EqualValues(t, leaseSeconds, renew(stream, id).ok(t).GetTTL())
		}
		return s.status(t, leader, token).GetRaftIndex() == before
	})
}

func refusalEndsAKeepaliveStream(t *testing.T, s *system) {
	s.addUser(t, "tenant", write("/tenant/"))
	c, root := s.as(t, "tenant"), s.root(t)
	for _, change := range []func(id int64){
		func(id int64) { try(root.Put(bounded(t), &pb.PutRequest{Key: []byte("/foreign"), Lease: id})).ok(t) },
		func(int64) { try(root.RoleDelete(bounded(t), &pb.AuthRoleDeleteRequest{Role: "tenant"})).ok(t) },
	} {
		id, stream := c.leaseWith(t, "/tenant/key", leaseSeconds), try(c.LeaseKeepAlive(bounded(t))).ok(t)
		renew(stream, id).ok(t)
		change(id)
		renew(stream, id).fails(t, rpctypes.ErrGRPCPermissionDenied)
	}
}

// A permitted revoke blocks renewals at the lease's owner before it is proposed.
func refusedRevokeLeavesRenewalsAlone(t *testing.T, s *system) {
	s.addUser(t, "holder", write("/holder/"))
	s.addUser(t, "stranger")
	holder, stranger, ctx := s.as(t, "holder"), s.first.withToken(s.login(t, "stranger")), bounded(t)
	id, stream := holder.leaseWith(t, "/holder/key", leaseSeconds), try(holder.LeaseKeepAlive(ctx)).ok(t)
	for range 30 {
		var revoke errgroup.Group
		revoke.Go(func() error { return try(stranger.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})).err })
		require.EqualValues(t, leaseSeconds, renew(stream, id).ok(t).GetTTL())
		require.ErrorIs(t, revoke.Wait(), rpctypes.ErrGRPCPermissionDenied)
	}
	require.EqualValues(t, leaseSeconds, renew(stream, id).ok(t).GetTTL())
	require.Len(t, s.root(t).get(t, "/holder/key").ok(t).GetKvs(), 1)
}
