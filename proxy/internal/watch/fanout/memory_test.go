package fanout

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// bytesPerWatch bounds what an idle watch takes in a proxy, on a stream with many.
const bytesPerWatch = 220

func TestMemoryOfIdleWatches(t *testing.T) {
	const streams, watches = 20, 1000
	c := newChoices(t.Context())
	c.ctx = t.Context()
	l := c.links[c.a]
	server := newServer(Config{Hubs: c.Hubs})
	before := liveBytes()
	all := make([]*clientStream, streams)
	for i := range all {
		cs := &clientStream{server: server, guard: &fakeGuard{}, core: newCore(c.Hubs)}
		cs.task.init(server.workerPool, func() (more, ok bool) { return false, true })
		all[i] = cs
		for n := range watches {
			cs.with(true, func(core *watch.Core) {
				core.Request(createRequest(t, fmt.Sprintf("/registry/pods/%02d/%04d", i, n)))
				core.BarrierDone(1, watch.Barrier{Header: wire.Header{ClusterID: 1, MemberID: 2, Revision: 9, Term: 3}})
			})
			s, err := cs.next()
			require.NoError(t, err)
			require.True(t, s.found)
		}
		c.reconcile(&routing.Table{Hubs: []routing.Hub{c.a}})
		batch, err := l.sendQueue.Next(t.Context())
		require.NoError(t, err)
		require.Len(t, batch.Items, watches)
		l.sendQueue.Taken(uint64(i + 1))
		joined := &watchv1.HubResponse{LiveFrom: 9, LiveTo: 9}
		for _, item := range batch.Items {
			joined.Joined = append(joined.Joined, item.id)
		}
		l.take(joined)
	}
	each := (liveBytes() - before) / (streams * watches)
	t.Logf("%d bytes for each watch", each)
	require.Less(t, each, bytesPerWatch)
	runtime.KeepAlive(all)
}

// A client stream that ended is not kept because its watches once moved to another hub.
func TestWatchesThatMovedAreLetGo(t *testing.T) {
	c := newChoices(t.Context())
	both, now := []routing.Hub{c.a, c.b}, time.Now()
	require.Empty(t, c.balance(both, now))
	for id := uint64(0); len(c.links[c.a].regs) < balanceMax+1; id++ {
		if w := (&watch.Watch{Key: fmt.Sprint(id)}); both[choose(w.Key, both)] == c.b {
			c.links[c.a].regs[id] = registration{w, &clientStream{}}
		}
	}
	for _, moves := range []int{balanceMax, 1} {
		var owners []weak.Pointer[clientStream]
		for _, moved := range c.balance(both, now.Add(balanceAfter)) {
			owners = append(owners, weak.Make(moved.owner))
			delete(c.links[c.a].regs, moved.id)
		}
		require.Len(t, owners, moves)
		runtime.GC()
		runtime.GC() // what is in a sync.Pool survives one collection
		for _, owner := range owners {
			require.Nil(t, owner.Value())
		}
	}
	runtime.KeepAlive(c)
}

// createRequest is a request as it arrives.
func createRequest(t *testing.T, key string) *pb.WatchRequest {
	t.Helper()
	encoded, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)},
	}})
	require.NoError(t, err)
	request := &pb.WatchRequest{}
	require.NoError(t, proto.Unmarshal(encoded, request))
	return request
}

// liveBytes is what is reachable.
func liveBytes() int {
	runtime.GC()
	runtime.GC() // what is in a sync.Pool survives one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestALargeRevisionIsNotCopied(t *testing.T) {
	const keys, valueBytes = 2000, 10_000
	c := newChoices(t.Context())
	c.ctx = t.Context()
	server := newServer(Config{Hubs: c.Hubs})
	cs := &clientStream{server: server, guard: &fakeGuard{}, core: newCore(c.Hubs)}
	cs.task.init(server.workerPool, func() (more, ok bool) { return false, true })
	request := createRequest(t, "key")
	request.GetCreateRequest().PrevKv = true
	cs.with(true, func(core *watch.Core) {
		core.Request(request)
		core.BarrierDone(1, watch.Barrier{Header: wire.Header{ClusterID: 1, Revision: 9}})
	})
	c.reconcile(&routing.Table{Hubs: []routing.Hub{c.a}})
	l, revision := c.links[c.a], &feedv1.Revision{Revision: 10}
	for range keys {
		revision.Events = append(revision.Events, &feedv1.Event{Deleted: true, PreviousKv: make([]byte, valueBytes)})
	}
	before := liveBytes()
	l.deliver(&watchv1.Delivery{
		From: 9, To: 10, Registrations: slices.Collect(maps.Keys(l.regs)), Revisions: []*feedv1.Revision{revision},
	}, nil)
	require.Less(t, liveBytes()-before, keys*valueBytes/10)
	runtime.KeepAlive(revision)
	cs.core.Next() // the created response
	response, _ := cs.core.Next()
	require.Equal(t, keys, response.Events)
	require.Greater(t, wire.Parts(response.Parts).Size(), keys*valueBytes)
}
