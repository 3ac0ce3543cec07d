package app_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// watchA opens a stream and requests a watch of the key a.
func (r *rig) watchA(ctx context.Context) pb.Watch_WatchClient {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, within)
	r.t.Cleanup(cancel)
	stream, err := pb.NewWatchClient(r.client).Watch(ctx)
	require.NoError(r.t, err)
	create(r.t, stream, &pb.WatchCreateRequest{Key: []byte("a")})
	return stream
}

// The local node hears the leader but applies nothing, so its hub stops and its reads hang.
func TestWatchesOfAMemberThatDoesNotApply(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(2)
		r.beside()
		before, used, _ := watchAtOneOfTwo(t, r)
		used.stuck.Store(true)
		r.nodes[1].on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
			return nil, call.GetMethod() != consensusv1.Method_METHOD_STATUS
		})
		after := r.watchA(requireLeader(t.Context()))
		require.True(t, recv(t, after).Created)
		r.world.put("a", "v", nil)
		written := time.Now()
		require.Len(t, recv(t, before).Events, 1)
		require.Len(t, recv(t, after).Events, 1)
		require.Less(t, time.Since(written), 5*time.Second)
		require.Eventually(t, func() bool {
			_, body := r.probe("/metrics")
			return strings.Contains(body, "\netcd_server_has_leader 0\n")
		}, within, 100*time.Millisecond)
		r.awaitHealth(http.StatusServiceUnavailable, "request timed out")
	})
}

// Without a hub no new watch is accepted, whether or not it requires a leader.
func TestNewWatchesWithoutAHub(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.config = newConfig(100)
		r.addNodes(1)
		r.nodes[0].reportStatus(&pb.StatusResponse{})
		_, stop := r.addHub("h1")
		r.ready()
		stop()
		r.awaitHealth(http.StatusServiceUnavailable, `no watch-hub delivers the cluster's changes: watch-hub \"h1\" at `)
		for path, want := range map[string]int{
			"/readyz": http.StatusServiceUnavailable, "/readyz?exclude=watch": http.StatusOK, "/health?serializable=true": http.StatusOK,
		} {
			code, body := r.probe(path)
			require.Equal(t, want, code, "%s: %s", path, body)
		}
		strict, tolerant := r.watchA(requireLeader(t.Context())), r.watchA(t.Context())
		_, err := strict.Recv()
		require.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader)
		_, err = tolerant.Recv()
		require.ErrorIs(t, err, rpctypes.ErrGRPCTimeout)

		waiting := r.watchA(t.Context())
		r.addHub("h2")
		require.True(t, recv(t, waiting).Created)
		r.world.put("a", "v", nil)
		require.Len(t, recv(t, waiting).Events, 1)
		r.awaitHealth(http.StatusOK, `"true"`)
	})
}
