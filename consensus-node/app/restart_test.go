package app

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

// What the flags of the first start say is left out or out of date at later ones: a member goes by the list then, and by the others' where it
// was moved while it was away.
func TestARestartNeedsNoInitialFlags(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t)
		put(t, members, "a")
		awaitNames(t, members)
		away := members[2]
		require.Eventually(t, func() bool { return away.node.disk.Store.Durable() >= away.node.raft.Status().Applied }, 20*time.Second, time.Millisecond)
		require.NoError(t, away.stop())
		recalled := func(flags ...string) *Config {
			t.Helper()
			cfg := testConfig(t, away.cfg.DataDir, append(flags, "--name="+away.cfg.Name)...)
			require.NoError(t, Join(t.Context(), cfg, Dependencies{Logger: slog.New(slog.DiscardHandler)}))
			return cfg
		}
		requireAt := func(cfg *Config, address string) {
			t.Helper()
			urls, err := cfg.PeerURLs()
			require.NoError(t, err)
			require.Equal(t, "http://"+address, urls[0])
			require.Subset(t, urls, []string{"http://" + members[0].address, "http://" + members[1].address})
		}
		requireAt(recalled(), away.address)
		requireAt(recalled("--initial-advertise-peer-urls=http://127.0.0.1:1", "--initial-cluster=x=http://127.0.0.1:2"), away.address)

		moved := hosttest.Listen(t, ownHost()+":0")
		url := "http://" + moved.Addr().String()
		change[pb.MemberUpdateResponse](t, members[:2], call(t, consensusv1.Method_METHOD_MEMBER_UPDATE, &pb.MemberUpdateRequest{
			ID: away.node.memberID, PeerURLs: []string{url},
		}))
		forced := testConfig(t, away.cfg.DataDir, "--force-new-cluster", "--name="+away.cfg.Name)
		leaderOf(t, members)
		err := Join(t.Context(), forced, Dependencies{Logger: slog.New(slog.DiscardHandler)})
		require.ErrorContains(t, err, "--force-new-cluster would remove the other members for good")
		alone, err := forced.PeerURLs()
		require.NoError(t, err)
		require.Equal(t, forced.AdvertisePeerURLs.Strings(), alone, "what is left of the others is not asked for the cluster")

		require.Eventually(t, func() bool { // as soon as one of the others answers in time
			away.cfg = recalled("--initial-advertise-peer-urls=" + url)
			urls, err := away.cfg.PeerURLs()
			return err == nil && urls[0] == url
		}, 20*time.Second, time.Millisecond)
		requireAt(away.cfg, moved.Addr().String())
		away.start(moved)
		equalHashes(t, members, put(t, members, "b"))

		// Moved without a word to the cluster it is found by what its flag says.
		require.NoError(t, away.stop())
		moved = hosttest.Listen(t, ownHost()+":0")
		away.cfg = recalled("--initial-advertise-peer-urls=http://" + moved.Addr().String())
		away.start(moved)
		equalHashes(t, members, put(t, members, "c"))
		require.Equal(t, moved.Addr().String(), away.node.PeerAddresses()[2], "behind that of the list, and of the start by it")
		require.True(t, away.node.ReachedAt(t.Context(), moved.Addr().String()))
		require.False(t, away.node.ReachedAt(t.Context(), members[0].address))

		// Where the flag names an address of before that another member has by now, it is not taken for that one.
		change[pb.MemberUpdateResponse](t, members, call(t, consensusv1.Method_METHOD_MEMBER_UPDATE, &pb.MemberUpdateRequest{
			ID: away.node.memberID, PeerURLs: []string{"http://" + moved.Addr().String()},
		}))
		restart := func() {
			t.Helper()
			equalHashes(t, members, put(t, members, "d"))
			require.Eventually(t, func() bool { return away.node.disk.Store.Durable() >= away.node.raft.Status().Applied }, 20*time.Second, time.Millisecond)
			require.NoError(t, away.stop())
			away.cfg = recalled("--initial-advertise-peer-urls=" + url)
			away.start(hosttest.Listen(t, moved.Addr().String()))
		}
		restart()
		former := strings.TrimPrefix(url, "http://")
		require.Contains(t, away.node.PeerAddresses(), former)
		awaitConnected(t, members, 2)
		change[pb.MemberAddResponse](t, members, call(t, consensusv1.Method_METHOD_MEMBER_ADD, &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true}))
		require.Eventually(t, func() bool { return !slices.Contains(away.node.PeerAddresses(), former) }, 20*time.Second, time.Millisecond)
		restart()
		require.NotContains(t, away.node.PeerAddresses(), former)
		require.Eventually(t, func() bool {
			return slices.Equal([]string{"http://" + moved.Addr().String()}, members[0].node.addresses.Of(member.Member{ID: away.node.memberID}))
		}, 20*time.Second, time.Millisecond, "nor do the others hear of it")
	})
}

// Nobody is lost by a change that names nobody, or by an address that no member can listen on.
func TestChangesOfMembersThatNobodySurvives(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir(), "--strict-reconfig-check=false")
		n := runNode(t, cfg)
		c := newCaller(t, n.direct)
		bad := []string{"http://127.0.0.1:99999"}
		for _, refused := range []struct {
			method  consensusv1.Method
			request proto.Message
			want    error
		}{
			{consensusv1.Method_METHOD_MEMBER_REMOVE, &pb.MemberRemoveRequest{}, rpctypes.ErrGRPCMemberNotFound},
			{
				consensusv1.Method_METHOD_MEMBER_UPDATE,
				&pb.MemberUpdateRequest{PeerURLs: []string{"http://127.0.0.1:1"}},
				rpctypes.ErrGRPCMemberNotFound,
			},
			{
				consensusv1.Method_METHOD_MEMBER_UPDATE,
				&pb.MemberUpdateRequest{ID: n.memberID, PeerURLs: bad},
				rpctypes.ErrGRPCMemberBadURLs,
			},
			{consensusv1.Method_METHOD_MEMBER_ADD, &pb.MemberAddRequest{PeerURLs: bad}, rpctypes.ErrGRPCMemberBadURLs},
			{
				consensusv1.Method_METHOD_MEMBER_ADD,
				&pb.MemberAddRequest{PeerURLs: []string{""}, IsLearner: true},
				rpctypes.ErrGRPCMemberBadURLs,
			},
			{
				consensusv1.Method_METHOD_MEMBER_UPDATE,
				&pb.MemberUpdateRequest{ID: n.memberID, PeerURLs: []string{" "}},
				rpctypes.ErrGRPCMemberBadURLs,
			},
		} {
			require.Equal(t, status.Convert(refused.want).Message(), c.one(refused.method, refused.request).GetMessage())
		}
		require.Zero(t, c.put("a", 1).GetCode())
		n.stop()
		runNode(t, cfg)
	})
}
