package reachability

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// The owner of a lease blocks its renewals, and leaves while the revoke is on its way to the leader. The next owner
// has no block, and hears of changes late. It must not renew the lease once a client has seen that its key is gone.
func TestTheOwnerLeavesDuringARevoke(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const passage = 20 * time.Millisecond // simulated; enough for a call between the services
		r := startRig(t, framework.Split)
		revoker, holder := r.ClientAt(t, r.ClientURL("proxy1")), r.ClientAt(t, r.ClientURL("proxy2"))
		time.Sleep(3 * time.Second) // simulated; an owner blocks nothing while an earlier one may still renew
		ctx, id := bounded(t), clientv3.LeaseID(1)
		for rendezvous.New([]string{"lease1", "lease2"}).Owner(int64(id)) != 0 {
			id++
		}
		request := &pb.LeaseGrantRequest{ID: int64(id), TTL: 60}
		_, err := pb.NewLeaseClient(revoker.ActiveConnection()).LeaseGrant(ctx, request)
		require.NoError(t, err)
		_, err = revoker.Put(ctx, "lock", "", clientv3.WithLease(id))
		require.NoError(t, err)
		_, err = revoker.KeepAliveOnce(ctx, id)
		require.NoError(t, err)

		r.cut(relay.Held, "proxy1", r.leader)
		revoked := make(chan error, 1)
		go func() {
			_, err := revoker.Revoke(ctx, id)
			revoked <- err
		}()
		time.Sleep(passage)
		r.Kill(t, "lease1", syscall.SIGTERM)
		r.Wait(t, "lease1")
		_, err = holder.KeepAliveOnce(ctx, id) // clears the checkpoint of the move, so the next one needs no write
		require.NoError(t, err)
		r.cut(relay.Held, "nats", "lease2")
		// The leader gets the revoke. The proxy hears only the response to that attempt, because it pauses before the
		// next. After a success it would block the new owner too, which would hide a missing block.
		responses := relay.Link{From: r.leader, To: "proxy1"}
		r.network.Set(relay.Passed, relay.Link{From: "proxy1", To: r.leader})
		time.AfterFunc(passage, func() { r.network.Set(relay.Passed, responses) })
		time.AfterFunc(2*passage, func() { r.network.Set(relay.Held, responses) })
		for gone := false; !gone; time.Sleep(time.Millisecond) { // simulated; ctx limits the wait
			found, err := holder.Get(ctx, "lock")
			require.NoError(t, err)
			gone = found.Count == 0
		}
		require.Empty(t, revoked, "the test needs a key that goes before the proxy hears of it")
		_, err = holder.KeepAliveOnce(ctx, id)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound, "the lease was renewed after its key had gone")

		r.network.Heal()
		require.NoError(t, <-revoked)
		_, err = holder.KeepAliveOnce(ctx, id)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
	})
}

// A revoke that has timed out in the log of hung disks takes effect when they recover, and a follower may show that
// first. So its block must last until then, although reads succeed and still find the lease.
func TestABlockOutlastsHungDisks(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		client := r.ClientAt(t, r.ClientURL(r.leader))
		time.Sleep(3 * time.Second) // simulated; an owner blocks nothing while an earlier one may still renew
		lease, err := client.Grant(bounded(t), 600)
		require.NoError(t, err)
		hang := func(hangs bool) {
			for _, name := range harness.Members(r.Cluster) {
				world.Current().Machine(name).SetDiskHangs(hangs)
			}
		}
		hang(true)
		defer hang(false)
		_, err = client.Revoke(bounded(t), lease.ID)
		require.Error(t, err)
		time.Sleep(10 * time.Second) // simulated; the block's time has passed
		_, err = client.KeepAliveOnce(bounded(t), lease.ID)
		require.Error(t, err, "the lease was renewed while its revoke was in the log")

		hang(false)
		_, err = client.KeepAliveOnce(bounded(t), lease.ID)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
	})
}
