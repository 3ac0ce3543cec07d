package app_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// A new hub takes its share of the watches that are there, and none of them misses or repeats anything.
func TestANewHubTakesItsShare(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		h1, _ := r.addHub("h1")
		r.ready()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		stream, err := pb.NewWatchClient(r.client).Watch(ctx)
		require.NoError(t, err)
		const keys = 60
		for k := range keys {
			create(t, stream, &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%d", k)})
		}
		for range keys {
			require.True(t, recv(t, stream).Created)
		}
		require.Eventually(t, func() bool { return h1.registered() == keys }, within, time.Millisecond)
		h2, _ := r.addHub("h2")
		const rounds = 20
		writing := make(chan struct{})
		go func() {
			defer close(writing)
			for range rounds {
				for k := range keys {
					r.world.put(fmt.Sprintf("k%d", k), "v", nil)
				}
				time.Sleep(100 * time.Millisecond) // over the time in which watches move
			}
		}()
		got := map[int64][]int64{}
		for n := 0; n < keys*rounds; {
			response := recv(t, stream)
			for _, ev := range response.Events {
				got[response.WatchId] = append(got[response.WatchId], ev.Kv.ModRevision)
				n++
			}
		}
		<-writing
		for id, revisions := range got {
			require.Len(t, revisions, rounds, "watch %d", id)
			require.IsIncreasing(t, revisions)
		}
		require.Eventually(t, func() bool { return h1.registered()+h2.registered() == keys && h2.registered() > keys/5 },
			within, time.Millisecond)
		require.Greater(t, h1.registered(), keys/5)
	})
}

// Watches move away from a hub that speaks and does not know that it hears nothing, when others are ahead of it.
func TestAHubThatIsBehindIsLeft(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		stream, used, _ := watchAtOneOfTwo(t, r)
		used.stuck.Store(true)
		r.world.put("a", "v", nil)
		require.Len(t, recv(t, stream).Events, 1)
	})
}

func TestAHubThatReportsUnhealthyIsLeft(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		stream, used, other := watchAtOneOfTwo(t, r)
		used.unhealthy.Store(true)
		require.Eventually(t, func() bool {
			revision := r.world.put("a", "v", nil)
			require.Equal(t, revision, recv(t, stream).Events[0].Kv.ModRevision)
			return other.registered() > 0
		}, within, 10*time.Millisecond)
	})
}

// watchAtOneOfTwo starts two hubs and a watch of the key a.
func watchAtOneOfTwo(t *testing.T, r *rig) (stream pb.Watch_WatchClient, used, other *hub) {
	t.Helper()
	r.addNodes(1)
	used, _ = r.addHub("h1")
	other, _ = r.addHub("h2")
	r.ready()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	t.Cleanup(cancel)
	stream, err := pb.NewWatchClient(r.client).Watch(ctx)
	require.NoError(t, err)
	create(t, stream, &pb.WatchCreateRequest{Key: []byte("a")})
	require.True(t, recv(t, stream).Created)
	require.Eventually(t, func() bool { return used.registered()+other.registered() == 1 }, within, time.Millisecond)
	if other.registered() == 1 {
		used, other = other, used
	}
	return stream, used, other
}

// held is a connection that records when it is closed.
type held struct {
	*grpc.ClientConn
	closed atomic.Bool
}

func (h *held) Close() error {
	h.closed.Store(true)
	return h.ClientConn.Close()
}

// Where a hub or a lease-service is replaced under another address, as in Kubernetes, nobody dials the old one for ever.
func TestConnectionsToWhatIsGoneAreClosed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var conns sync.Map // addresses to *held
		r := &rig{t: t, world: newWorld(), binding: overGRPC{}, dial: func(address string) (cluster.Conn, error) {
			conn, err := grpcclient.Dial(grpcclient.Config{}, address)
			one := &held{ClientConn: conn}
			conns.Store(address, one)
			return one, err
		}}
		r.addNodes(1)
		_, stop := r.addHub("h1")
		address := r.world.topology.GetServices()[0].GetAddress()
		r.ready()
		is := func(state connectivity.State) func() bool {
			return func() bool {
				conn, ok := conns.Load(address)
				return ok && conn.(*held).GetState() == state
			}
		}
		require.Eventually(t, is(connectivity.Ready), within, time.Millisecond)
		stop()
		require.Eventually(t, is(connectivity.TransientFailure), within, time.Millisecond)
		conn, _ := conns.Load(address)
		require.False(t, conn.(*held).closed.Load(), "it may come back while it is announced")
		r.world.update(func(t *consensusv1.Topology) { t.Services = nil })
		r.addHub("h2")
		require.Eventually(t, conn.(*held).closed.Load, within, time.Millisecond)
		conns.Range(func(other, conn any) bool {
			require.False(t, other != address && conn.(*held).closed.Load(), other)
			return true
		})
	})
}
