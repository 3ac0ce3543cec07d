package reachability

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// took returns the round trips of a call.
func (s *sites) took(call func()) float64 {
	began := time.Now()
	call()
	return float64(time.Since(began)) / float64(s.trip)
}

// A follower gives the response that the leader would, and leaves everything but a small success to the leader.
func TestWhatAFollowerAnswers(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		harness.EnableAuth(t, s.client(0), "secret")
		client, ctx := harness.Login(t, "root", "secret", s.ClientURL(s.serving[1])), bounded(t)
		first, err := client.Put(ctx, "small", "first") // its response says that followers commit early
		require.NoError(t, err)

		require.InDelta(t, 1, s.took(func() {
			response, err := client.Txn(ctx).
				If(clientv3.Compare(clientv3.Version("small"), "=", 1)).
				Then(clientv3.OpPut("small", "second", clientv3.WithPrevKV()), clientv3.OpGet("small")).Commit()
			require.NoError(t, err)
			require.Equal(t, first.Header.Revision+1, response.Header.Revision)
			require.Equal(t, first.Header.ClusterId, response.Header.ClusterId)
			require.Equal(t, "first", string(response.Responses[0].GetResponsePut().GetPrevKv().GetValue()))
			require.Equal(t, "second", string(response.Responses[1].GetResponseRange().GetKvs()[0].GetValue()))
		}), slack)

		require.InDelta(t, 2, s.took(func() {
			_, err := client.Put(ctx, "small", "", clientv3.WithLease(12345))
			require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
		}), slack)

		large := strings.Repeat("v", 200<<10)
		_, err = client.Put(ctx, "large", large)
		require.NoError(t, err)
		deleted, err := client.Delete(ctx, "large", clientv3.WithPrevKV())
		require.NoError(t, err)
		require.Len(t, deleted.PrevKvs, 1)
		require.Equal(t, large, string(deleted.PrevKvs[0].Value))
	})
}

// The follower at the second site answers a write. Its acknowledgement does not reach the leader, and the disk of
// the other follower hangs, so the leader does not know of the commit.
func TestAReadAtTheLeaderCoversAFollowersAnswer(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		near, far, ctx, members := s.client(0), s.client(1), bounded(t), harness.Members(s.Cluster)
		_, err := far.Put(ctx, "k", "old")
		require.NoError(t, err)
		_, err = near.Get(ctx, "k")
		require.NoError(t, err)

		const hang = 400 * time.Millisecond
		disk, mute := world.Current().Machine(members[2]), relay.Link{From: members[1], To: members[0]}
		disk.SetSyncTime(hang)
		defer disk.SetSyncTime(world.SyncDefault)
		time.AfterFunc(s.trip*3/4, func() { s.network.Set(relay.Held, mute) }) // the request has passed
		defer s.network.Set(relay.Passed, mute)
		require.InDelta(t, 1, s.took(func() {
			_, err := far.Put(ctx, "k", "new")
			require.NoError(t, err)
		}), slack)

		stale, err := near.Get(ctx, "k", clientv3.WithSerializable())
		require.NoError(t, err)
		require.Equal(t, "old", string(stale.Kvs[0].Value), "the test needs a leader that has not applied the write")
		ctx, cancel := context.WithTimeout(ctx, 3*hang)
		defer cancel()
		got, err := near.Get(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, "new", string(got.Kvs[0].Value))
	})
}

// Both followers are lost for good, just after one has answered a write.
func TestAForcedLeaderKeepsAFollowersAnswer(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := startSites(t, framework.StandaloneCluster, 50*time.Millisecond)
		far, ctx := s.client(1), bounded(t)
		_, err := far.Put(ctx, "k", "old")
		require.NoError(t, err)
		time.Sleep(time.Second) // simulated; the leader has committed it
		_, err = far.Put(ctx, "k", "new")
		require.NoError(t, err)
		for _, name := range []string{"s1", "s2", "s3"} {
			s.Kill(t, name, syscall.SIGKILL)
		}
		s.Wait(t, "s1")
		s.Restart(t, "s1", "--force-new-cluster=true")
		got, err := s.client(0).Get(bounded(t), "k")
		require.NoError(t, err)
		require.Equal(t, "new", string(got.Kvs[0].Value))
	})
}
