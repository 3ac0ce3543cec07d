package app

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

// A replica's file can reach its limit long before the voters' do, if only they compress or their quota is higher.
func TestAReplicaStopsAtTheLimitOfItsFile(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--strict-reconfig-check=false")
		put(t, members, "a")
		replica, _ := joiner(t, members, "n4", true)
		replica.cfg.auto.Replica = true
		// bbolt grows a small file in powers of two, so the map must exceed one to be of use up to its limit.
		replica.cfg.tuneStore = func(o *store.Options) { o.MapBytes, o.CommitBytes = 4<<20+4<<10, 10<<10 }
		replica.join()

		const valueBytes = 20 << 10
		keys := 0
		write := func() int64 {
			keys++
			request := call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: fmt.Append(nil, "k", keys), Value: make([]byte, valueBytes)})
			return read[pb.PutResponse](t, askLeader(t, members, request)).GetHeader().GetRevision()
		}
		atLimit := func() bool { return replica.node.disk.Store.Size() >= replica.node.disk.Store.SizeMax() }
		for !atLimit() {
			revision := write()
			require.Eventually(t, func() bool {
				applied, _ := replica.node.machine.Revisions()
				return applied >= revision || atLimit()
			}, 20*time.Second, time.Millisecond)
		}
		require.Eventually(t, func() bool { return replica.node.raft.Fault() != nil }, 20*time.Second, time.Millisecond)
		require.ErrorContains(t, replica.node.Healthy(t.Context()), "this member has stopped replicating: restart it")
		require.Eventually(t, func() bool {
			revision := put(t, members, "b")
			applied, _ := replica.node.machine.Revisions()
			return applied < revision-100
		}, 20*time.Second, time.Millisecond)

		var last int64
		for range keys {
			last = write()
		}
		alarms := askLeader(t, members, call(t, consensusv1.Method_METHOD_ALARM, &pb.AlarmRequest{}))
		require.Empty(t, read[pb.AlarmResponse](t, alarms).GetAlarms())
		require.NoError(t, replica.stop())
		replica.cfg.tuneStore = nil
		replica.start(hosttest.Listen(t, replica.address))
		equalHashes(t, append(members, replica), last)
	})
}
