package reachability

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A follower forwards a write on a connection that it has dialled, and gets the entry on one that the
// leader has dialled. Delaying only the second makes it acknowledge each write before it applies it.
func TestReadsIncludeTheWritesThatTheirMemberAcknowledged(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		r.network.Inject(relay.Fault{From: r.leader, To: r.follower, Delay: 5 * time.Millisecond})
		url := r.ClientURL(r.follower)
		writer, conn := r.ClientAt(t, url), r.Conn(t, url)
		kv, get := pb.NewKVClient(conn), &pb.RangeRequest{Key: []byte("k"), Serializable: true}
		lease, err := writer.Grant(bounded(t), 600)
		require.NoError(t, err)
		put := func() int64 {
			response, err := writer.Put(bounded(t), "k", "v")
			require.NoError(t, err)
			return response.Header.Revision
		}
		type response interface{ GetHeader() *pb.ResponseHeader }
		for name, read := range map[string]func() (response, error){
			"Range": func() (response, error) { return kv.Range(bounded(t), get) },
			"Txn": func() (response, error) {
				op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}}
				return kv.Txn(bounded(t), &pb.TxnRequest{Success: []*pb.RequestOp{op}})
			},
			"RangeStream": func() (response, error) {
				stream, err := kv.RangeStream(bounded(t), get)
				require.NoError(t, err)
				page, err := stream.Recv()
				return page.GetRangeResponse(), err
			},
			"Status": func() (response, error) { return pb.NewMaintenanceClient(conn).Status(bounded(t), &pb.StatusRequest{}) },
			"HashKV": func() (response, error) { return pb.NewMaintenanceClient(conn).HashKV(bounded(t), &pb.HashKVRequest{}) },
			"LeaseKeepAlive": func() (response, error) {
				stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(bounded(t))
				require.NoError(t, err)
				require.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}))
				return stream.Recv()
			},
		} {
			sim.Step(t, name, func(t *testing.T) {
				for range 5 {
					revision := put()
					got, err := read()
					require.NoError(t, err)
					require.Equal(t, revision, got.GetHeader().GetRevision())
				}
			})
		}
		sim.Step(t, "MemberList", func(t *testing.T) {
			added := harness.AddLearner(t, r.Cluster, writer, "s4")
			list, err := pb.NewClusterClient(conn).MemberList(bounded(t), &pb.MemberListRequest{})
			require.NoError(t, err)
			require.Len(t, list.Members, len(added.Members))
		})
		sim.Step(t, "Compact", func(t *testing.T) {
			revision := put()
			_, err := writer.Compact(bounded(t), revision)
			require.NoError(t, err)
			_, err = kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true, Revision: revision - 1})
			require.ErrorIs(t, err, rpctypes.ErrGRPCCompacted)
		})
	})
}

// The member will never apply the last write that it acknowledged. Other clients must not wait for it.
func TestSerializableReadsStopWaitingWhenTheLeaderIsLost(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		url := r.ClientURL(r.follower)
		writer, reader := r.ClientAt(t, url), r.ClientAt(t, url)
		_, err := writer.Put(bounded(t), "k", "old")
		require.NoError(t, err)
		_, err = reader.Get(bounded(t), "k")
		require.NoError(t, err)
		r.block(relay.Held, r.follower)
		_, err = writer.Put(bounded(t), "k", "new")
		require.NoError(t, err)
		r.Signal(r.leader, syscall.SIGKILL)
		r.Signal(r.other, syscall.SIGKILL)

		began := time.Now()
		got, err := reader.Get(bounded(t), "k", clientv3.WithSerializable())
		require.NoError(t, err)
		require.Equal(t, "old", string(got.Kvs[0].Value))
		require.Less(t, time.Since(began), 3*time.Second)
		r.Wait(t, r.leader)
		r.Wait(t, r.other)
	})
}
