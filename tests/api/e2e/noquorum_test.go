package e2e

import (
	"io"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestServedWithoutQuorum kills two of three members and at once asks for everything that etcd serves from local state.
func TestServedWithoutQuorum(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		start  func(testing.TB, framework.Options) *framework.Cluster
		killed []string
	}{
		{"etcd", framework.EtcdCluster, []string{"s2", "s3"}},
		{"standalone-cluster", framework.StandaloneCluster, []string{"s2", "s3"}},
		{"split", framework.Split, []string{"n2", "n3"}},
	} {
		if *runtimeFlag != "" && *runtimeFlag != test.name {
			continue
		}
		sim.RunIf(t, test.name != "etcd", test.name, func(t *testing.T) {
			c := test.start(t, framework.Options{})
			conn, client := c.Conn(t, c.Endpoints()[0]), c.ClientAt(t, c.Endpoints()[0])
			lease, err := client.Grant(bounded(t), 600)
			require.NoError(t, err)
			first, err := client.Put(bounded(t), "k", "1")
			require.NoError(t, err)
			_, err = client.Put(bounded(t), "other", "") // its entry brings every follower the commit of the others
			require.NoError(t, err)
			if test.name == "split" {
				_, err = c.ClientAt(t, c.AdminURL("n1")).Status(bounded(t), c.AdminURL("n1")) // waits until n1 has caught up
				require.NoError(t, err)
			}
			stream, err := pb.NewWatchClient(conn).Watch(t.Context())
			require.NoError(t, err)
			w := &rawWatches{t: t, stream: stream}
			before := w.create(0)
			health := grpc_health_v1.NewHealthClient(conn)
			statuses, err := health.Watch(t.Context(), &grpc_health_v1.HealthCheckRequest{})
			require.NoError(t, err)
			initial, err := statuses.Recv()
			require.NoError(t, err)
			require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, initial.Status)

			for _, name := range test.killed {
				c.Kill(t, name, syscall.SIGKILL)
			}
			var asking sync.WaitGroup
			defer asking.Wait()
			asking.Go(func() { askLocalState(t, conn, int64(lease.ID)) })
			after := w.create(first.Header.Revision)
			require.Equal(t, "1", w.value(after), "history")
			asking.Wait()

			// A surviving leader serves leases until it notices that it has lost its quorum.
			require.Eventually(t, func() bool {
				status, err := pb.NewMaintenanceClient(conn).Status(bounded(t), &pb.StatusRequest{})
				return err == nil && status.Leader == 0
			}, timeout, 50*time.Millisecond, "the survivor still reports a leader")
			asking.Go(func() { askLeaseOwner(t, conn, int64(lease.ID)) })
			askLocalState(t, conn, int64(lease.ID))
			fromNow, canceled := w.create(0), w.create(0)
			w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: canceled}}})
			require.Equal(t, canceled, w.await((*pb.WatchResponse).GetCanceled).WatchId)
			w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
			w.await(func(r *pb.WatchResponse) bool { return len(r.Events) == 0 && !r.Created && !r.Canceled })
			if test.name != "split" {
				requireAliveAndNotReady(t, c.Endpoints()[0], health)
			}
			asking.Wait()

			c.StartAll(t, test.killed...)
			_, err = client.Put(bounded(t), "k", "2")
			require.NoError(t, err)
			for _, id := range []int64{before, after, fromNow} {
				require.Equal(t, "2", w.value(id))
			}
		})
	}
}

// askLocalState makes the unary and streaming calls that need no quorum, all at once.
func askLocalState(t *testing.T, conn *grpc.ClientConn, lease int64) {
	t.Helper()
	ctx, maintenance := bounded(t), pb.NewMaintenanceClient(conn)
	var all sync.WaitGroup
	for name, call := range map[string]func() (any, error){
		"Status":     func() (any, error) { return maintenance.Status(ctx, &pb.StatusRequest{}) },
		"HashKV":     func() (any, error) { return maintenance.HashKV(ctx, &pb.HashKVRequest{}) },
		"Hash":       func() (any, error) { return maintenance.Hash(ctx, &pb.HashRequest{}) },
		"MemberList": func() (any, error) { return pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{}) },
		"LeaseLeases": func() (any, error) {
			list, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
			if err == nil && assert.Len(t, list.Leases, 1) {
				assert.Equal(t, lease, list.Leases[0].ID)
			}
			return list, err
		},
		"Snapshot": func() (any, error) {
			stream, err := maintenance.Snapshot(ctx, &pb.SnapshotRequest{})
			for err == nil {
				_, err = stream.Recv()
			}
			if err == io.EOF { //nolint:errorlint // gRPC returns it unwrapped
				err = nil
			}
			return stream, err
		},
	} {
		all.Go(func() {
			_, err := call()
			assert.NoError(t, err, name)
		})
	}
	all.Wait()
}

// askLeaseOwner makes the lease calls that need a leader. They fail when the server's request timeout has passed.
func askLeaseOwner(t *testing.T, conn *grpc.ClientConn, lease int64) {
	t.Helper()
	leases := pb.NewLeaseClient(conn)
	stream, err := leases.LeaseKeepAlive(t.Context())
	if !assert.NoError(t, err) || !assert.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: lease})) {
		return
	}
	_, err = leases.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: lease})
	assert.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader, "LeaseTimeToLive") //nolint:testifylint // require must not run outside the test's goroutine
	_, err = stream.Recv()
	assert.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader, "LeaseKeepAlive")
}

// rawWatches watches the key "k" on one stream. Unlike clientv3 it does not hide the end of the stream.
type rawWatches struct {
	t       *testing.T
	stream  pb.Watch_WatchClient
	pending []*pb.WatchResponse
}

func (w *rawWatches) send(request *pb.WatchRequest) { require.NoError(w.t, w.stream.Send(request)) }

// await removes and returns the first response that matches.
func (w *rawWatches) await(matches func(*pb.WatchResponse) bool) *pb.WatchResponse {
	for i, response := range w.pending {
		if matches(response) {
			w.pending = append(w.pending[:i], w.pending[i+1:]...)
			return response
		}
	}
	received := make(chan error, 1)
	go func() {
		response, err := w.stream.Recv()
		w.pending = append(w.pending, response)
		received <- err
	}()
	select {
	case err := <-received:
		require.NoError(w.t, err)
	case <-time.After(timeout):
		w.t.Fatal("no watch response")
	}
	return w.await(matches)
}

func (w *rawWatches) create(start int64) (id int64) {
	create := &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: start}
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	return w.await((*pb.WatchResponse).GetCreated).WatchId
}

// value returns the value of a watch's next event.
func (w *rawWatches) value(id int64) string {
	return string(w.await(func(r *pb.WatchResponse) bool { return r.WatchId == id && len(r.Events) > 0 }).Events[0].Kv.Value)
}
