package sidedoors

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The members of both builds prove themselves to each other, so no step opens the port to a stranger.
func TestThePortStaysClosedDuringAnUpgradeAndARollback(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Build: framework.Released})
	replace := func(name string, build func(testing.TB, string) string) {
		stop(t, c, name)
		c.UseBuild(t, name, build)
		c.Start(t, name)
		for _, member := range []string{"s1", "s2", "s3"} {
			requireWatchedWrite(t, c.ClientAt(t, c.ClientURL(member)))
			require.ErrorIs(t, readFeed(t, c, member), peerauth.ErrUnproven, "%s after replacing %s", member, name)
		}
	}
	replace("s1", framework.Program)
	replace("s2", framework.Program)
	replace("s3", framework.Program)

	// A member does not know the release of one that is down.
	stop(t, c, "s3")
	stop(t, c, "s1")
	c.Start(t, "s1")
	require.ErrorIs(t, readFeed(t, c, "s1"), peerauth.ErrUnproven)

	c.UseBuild(t, "s3", framework.Released)
	c.Start(t, "s3")
	requireWatchedWrite(t, c.ClientAt(t, c.ClientURL("s3")))
	require.ErrorIs(t, readFeed(t, c, "s1"), peerauth.ErrUnproven)
}

// readFeed opens a stream of all changes as a caller without a proof, and returns the error of its first message.
func readFeed(t *testing.T, c *framework.Cluster, name string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	node := consensusv1.NewConsensusClient(c.Conn(t, c.PeerURL(name)))
	feed, err := node.Feed(ctx, &consensusv1.FeedRequest{})
	if err == nil {
		_, err = feed.Recv()
	}
	return err
}

// A member gets each token from its owner. If the owner cannot dial it, a third member passes the token on.
func TestAMemberThatTheLeaderCannotDialStillWrites(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		options, network := harness.Relayed(t)
		c := framework.StandaloneCluster(t, options)
		leader, followers := harness.Leader(t, c)
		network.Inject(relay.Fault{From: leader, To: followers[0], Mode: relay.Refused})
		c.Kill(t, followers[0], syscall.SIGKILL)
		c.Launch(t, followers[0])
		client := c.ClientAt(t, c.ClientURL(followers[0]))
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.Put(ctx, "key", "")
			return err
		})
		state := must(c.ClientAt(t, c.ClientURL(leader)).Status(t.Context(), c.ClientURL(leader)))
		require.Equal(t, state.Header.GetMemberId(), state.Leader, "the leader has changed")
	})
}

func TestOnlyAnExpectedProcessJoinsAClusterWithAuth(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{Args: []string{"--auto-membership=true", "--bcrypt-cost=4"}})
		harness.EnableAuth(t, c.Client(t), "password")
		root := harness.Login(t, "root", "password", c.Endpoints()...)
		c.Reserve(t, "s4")
		c.LaunchNew(t, "s4", "--replica=true")
		require.Eventually(t, func() bool {
			return strings.Contains(c.Output(t), "this change needs the members' --cluster-secret-file")
		}, timeout, time.Second)
		require.Len(t, must(root.MemberList(t.Context())).Members, 3)

		// A member that has lost its data needs no proof.
		c.Kill(t, "s3", syscall.SIGKILL)
		c.LaunchJoin(t, "s3", must(root.MemberList(t.Context(), clientv3.WithSerializable())).Members)
		c.AwaitReady(t, "s3")
		requireWatchedWrite(t, harness.Login(t, "root", "password", c.ClientURL("s3")))
	})
}
