package auth

import (
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestMembers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := start(t, framework.StandaloneCluster, framework.Options{},
			"--snapshot-count=10", "--snapshot-catchup-entries=5", "--strict-reconfig-check=false", "--feature-gates=InitialCorruptCheck=true")
		s.run(t,
			step{"a snapshot brings the auth state", snapshotBringsTheAuthState},
			step{"a follower forwards a promotion", followerForwardsAPromotion})
	})
}

// s3 is down while auth is enabled and users change. etcd used to keep its earlier state in that case.
func snapshotBringsTheAuthState(t *testing.T, s *system) {
	s.addUser(t, "deleted", read("/s/"))
	s.addUser(t, "demoted", read("/s/"))
	s.Kill(t, "s3", syscall.SIGTERM)
	s.Wait(t, "s3")
	await(t, "a leader", func() bool { return s.first.put(t, "/s/key").err == nil })
	s.enable(t)
	s.addUser(t, "added", read("/s/"))
	added, demoted, deleted, root := s.login(t, "added"), s.login(t, "demoted"), s.login(t, "deleted"), s.root(t)
	try(root.UserDelete(bounded(t), &pb.AuthUserDeleteRequest{Name: "deleted"})).ok(t)
	try(root.RoleDelete(bounded(t), &pb.AuthRoleDeleteRequest{Role: "demoted"})).ok(t)
	missed := try(root.Status(bounded(t), &pb.StatusRequest{})).ok(t).GetRaftIndex()
	for range 100 {
		root.put(t, "/s/key").ok(t)
	}
	for _, name := range []string{"s1", "s2"} { // either may lead, and each truncates after its own database has committed
		await(t, name+" to truncate its log", func() bool {
			return harness.Metric(t, s.Cluster, name, "holdfast_raft_log_begins_index") > float64(missed)
		})
	}

	s.Start(t, "s3")
	s.awaitLog(t, "s3 ", "snapshot installed")
	s.awaitLog(t, "s3 ", "initial corruption check found no difference")

	c, request := s.at(t, s.ClientURL("s3")), &pb.RangeRequest{Key: []byte("/s/key"), Serializable: true}
	try(c.withToken(added).Range(bounded(t), request)).ok(t)
	try(c.withToken(demoted).Range(bounded(t), request)).fails(t, rpctypes.ErrGRPCPermissionDenied)
	try(c.withToken(deleted).Range(bounded(t), request)).fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	try(c.Range(bounded(t), request)).fails(t, rpctypes.ErrGRPCUserEmpty)
	openWatchStream(t, c).refused(t, createWatch("/s/key", nil), rpctypes.ErrGRPCUserEmpty)
	require.Equal(t, s.authRevision(t), try(c.AuthStatus(bounded(t), &pb.AuthStatusRequest{})).ok(t).GetAuthRevision())
}

// etcd used to lose the caller's token on the way to the leader.
func followerForwardsAPromotion(t *testing.T, s *system) {
	if !s.enabled { // -run has left out the first step
		s.enable(t)
	}
	s.addUser(t, "plain")
	_, follower := s.roles(t)
	c := s.at(t, s.ClientURL(follower))
	root := c.withToken(s.login(t, "root"))
	added := try(root.MemberAdd(bounded(t), &pb.MemberAddRequest{PeerURLs: []string{s.Reserve(t, "s4")}, IsLearner: true})).ok(t)
	s.Join(t, "s4", added.GetMembers())
	request := &pb.MemberPromoteRequest{ID: added.GetMember().GetID()}
	try(c.MemberPromote(bounded(t), request)).fails(t, rpctypes.ErrGRPCUserEmpty)
	try(c.withToken(s.login(t, "plain")).MemberPromote(bounded(t), request)).fails(t, rpctypes.ErrGRPCPermissionDenied)
	var promoted result[*pb.MemberPromoteResponse]
	await(t, "the learner to catch up", func() bool {
		promoted = try(root.MemberPromote(bounded(t), request))
		return !errors.Is(promoted.err, rpctypes.ErrGRPCLearnerNotReady)
	})
	require.Len(t, promoted.ok(t).GetMembers(), 4)
	for _, member := range promoted.value.GetMembers() {
		require.False(t, member.GetIsLearner())
	}
}
