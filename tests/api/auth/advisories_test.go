package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// GHSA-vjg6-93fv-qv64.
func refusedLoginLogsItsCause(t *testing.T, s *system) {
	try(s.root(t).UserAdd(bounded(t), &pb.AuthUserAddRequest{Name: "machine", Options: &authpb.UserAddOptions{NoPassword: true}})).ok(t)
	for _, password := range []string{"", passwordOf("machine")} {
		_, err := s.last.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "machine", Password: password})
		require.ErrorContains(t, err, "password was given for no password user")
	}
	s.awaitLog(t, "login refused", `"machine"`, "has no password")
	require.Empty(t, s.logLines(t, `"machine"`, "wrong password"))
}

// CVE-2023-32082.
func timeToLiveHidesKeyNames(t *testing.T, s *system) {
	s.addUser(t, "partial", readWrite("/ttl/own/"), write("/ttl/other/"))
	c := s.as(t, "partial")
	id := c.leaseWith(t, "/ttl/own/key", leaseSeconds)
	withKeys := &pb.LeaseTimeToLiveRequest{ID: id, Keys: true}
	require.Len(t, try(c.LeaseTimeToLive(bounded(t), withKeys)).ok(t).GetKeys(), 1)
	try(c.Put(bounded(t), &pb.PutRequest{Key: []byte("/ttl/other/key"), Lease: id})).ok(t)
	try(c.LeaseTimeToLive(bounded(t), withKeys)).fails(t, rpctypes.ErrGRPCPermissionDenied)
	require.Empty(t, try(c.LeaseTimeToLive(bounded(t), &pb.LeaseTimeToLiveRequest{ID: id})).ok(t).GetKeys())
}

// CVE-2026-33343.
func nestedTxnIsChecked(t *testing.T, s *system) {
	s.addUser(t, "nester", readWrite("/nest/"))
	c, root := s.as(t, "nester"), s.root(t)
	before := root.put(t, "/secret").ok(t).GetHeader().GetRevision()
	nested := func(key string, check func(result[*pb.TxnResponse])) {
		for _, op := range []*pb.RequestOp{
			rangeOp(&pb.RangeRequest{Key: []byte(key)}), putOp(&pb.PutRequest{Key: []byte(key)}),
			deleteOp(&pb.DeleteRangeRequest{Key: []byte(key)}), txnOp(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte(key)}}}),
		} {
			for _, branch := range []func(...*pb.RequestOp) *pb.TxnRequest{onSuccess, onFailure} {
				txn := branch(op)
				for range 4 {
					txn = onSuccess(txnOp(txn))
					check(try(c.Txn(bounded(t), txn)))
					check(try(c.Txn(bounded(t), onFailure(txnOp(txn)))))
				}
			}
		}
	}
	nested("/secret", func(r result[*pb.TxnResponse]) { r.fails(t, rpctypes.ErrGRPCPermissionDenied) })
	require.Equal(t, before, root.get(t, "/secret").ok(t).GetKvs()[0].GetModRevision())
	nested("/nest/key", func(r result[*pb.TxnResponse]) { r.ok(t) })
}

// CVE-2026-44283.
func putInTxnIsCheckedAsAlone(t *testing.T, s *system) {
	s.addUser(t, "blind", write("/blind/"))
	c, key := s.as(t, "blind"), []byte("/blind/key")
	foreign := s.root(t).leaseWith(t, "/leased", leaseSeconds)
	try(c.Txn(bounded(t), onSuccess(putOp(&pb.PutRequest{Key: key})))).ok(t)
	for _, put := range []*pb.PutRequest{{Key: key, PrevKv: true}, {Key: key, Lease: foreign}} {
		try(c.Put(bounded(t), put)).fails(t, rpctypes.ErrGRPCPermissionDenied)
		for _, txn := range []*pb.TxnRequest{onSuccess(putOp(put)), onFailure(putOp(put)), onSuccess(txnOp(onSuccess(putOp(put))))} {
			try(c.Txn(bounded(t), txn)).fails(t, rpctypes.ErrGRPCPermissionDenied)
		}
	}
}

// CVE-2026-73499.
func oneKeyGrantsNoOpenRange(t *testing.T, s *system) {
	s.addUser(t, "single", &authpb.Permission{Key: []byte("/single")})
	c := s.as(t, "single")
	w := openWatchStream(t, c)
	w.refused(t, createWatch("/single", []byte{0}), rpctypes.ErrGRPCPermissionDenied)
	w.refused(t, createWatch("", []byte{0}), rpctypes.ErrGRPCPermissionDenied)
	try(c.Range(bounded(t), &pb.RangeRequest{Key: []byte("/single"), RangeEnd: []byte{0}})).fails(t, rpctypes.ErrGRPCPermissionDenied)
	require.NoError(t, w.stream.Send(createWatch("/single", nil)))
	require.False(t, w.next(t).GetCanceled())
}

// The database is larger than all buffers between the node and the client.
func TestEnablingEndsAnAnonymousSnapshot(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := start(t, framework.Standalone, framework.Options{})
		for i := range 32 {
			try(s.first.Put(bounded(t), &pb.PutRequest{Key: []byte{byte(i)}, Value: make([]byte, 1<<20)})).ok(t)
		}
		stream := try(s.first.Snapshot(bounded(t), &pb.SnapshotRequest{})).ok(t)
		_, err := stream.Recv()
		require.NoError(t, err)
		s.enable(t)
		for err == nil {
			_, err = stream.Recv()
		}
		require.ErrorIs(t, err, rpctypes.ErrGRPCUserEmpty)
	})
}
