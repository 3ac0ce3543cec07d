package fanout

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
)

// manyPieces is so many registrations that a goroutine that waits for a lock gets it long before all are processed.
const manyPieces = 40 * pieceMax

// waits puts registrations on the waiting list.
func (c *choices) waits(count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range count {
		c.wait(request{ID: c.newID(), Watch: &watch.Watch{Key: fmt.Sprint(i)}})
	}
}

// meanwhile starts a goroutine that locks Hubs.mu when the first change is sent to the hub. The
// channel receives the hub's number of registrations at the moment the lock was acquired.
func (c *choices) meanwhile(hub routing.Hub) <-chan int {
	l, had := c.links[hub], make(chan int, 1)
	var first sync.Once
	l.sendQueue = flowcontrol.NewLane(linkLimits(), func(ch change) int {
		first.Do(func() {
			asks := make(chan struct{})
			go func() {
				close(asks)
				c.mu.Lock()
				defer c.mu.Unlock()
				had <- len(l.registrations())
			}()
			<-asks
		})
		return ch.size()
	})
	return had
}

// Watches without a hub wait for one without being looked at.
func TestWithoutAHubNothingIsTried(t *testing.T) {
	c := newChoices(t.Context())
	c.ctx = t.Context()
	c.waits(10)
	<-c.wake
	require.True(t, c.reconcile(&routing.Table{}), "they are looked at again soon")
	require.Empty(t, c.wake, "but not at once")
	require.Len(t, c.waiting, 10)
}

// While very many watches get a hub, others get their turn.
func TestWatchesArePlacedInPieces(t *testing.T) {
	c := newChoices(t.Context())
	c.ctx = t.Context()
	c.waits(manyPieces)
	had := c.meanwhile(c.a)
	require.False(t, c.reconcile(&routing.Table{Hubs: []routing.Hub{c.a}}))
	require.Less(t, <-had, manyPieces)
	require.Len(t, c.links[c.a].regs, manyPieces)
	require.Nil(t, c.waiting)
}

// While a stream with very many watches ends, hubs do not wait for it, and others get their turn.
func TestAStreamEndsInPieces(t *testing.T) {
	c := newChoices(t.Context())
	c.ctx = t.Context()
	server := newServer(Config{Hubs: c.Hubs})
	cs := &clientStream{server: server, core: newCore(c.Hubs)}
	cs.task.init(server.workerPool, func() (more, ok bool) { return false, true })
	cs.with(true, func(core *watch.Core) {
		for i := range manyPieces {
			core.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: fmt.Append(nil, i)},
			}})
		}
		core.BarrierDone(manyPieces, watch.Barrier{Header: wire.Header{Revision: 9}})
	})
	c.reconcile(&routing.Table{Hubs: []routing.Hub{c.a}})
	require.Len(t, c.links[c.a].regs, manyPieces)
	had := c.meanwhile(c.a)
	c.mu.Lock()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		cs.close()
	}()
	require.Eventually(t, func() bool {
		if !cs.mu.TryLock() {
			return false
		}
		defer cs.mu.Unlock()
		return cs.closed
	}, 10*time.Second, time.Millisecond, "its lock is free before its watches are dropped")
	c.mu.Unlock()
	require.Positive(t, <-had)
	<-ended
	require.Empty(t, c.links[c.a].regs)
}

// A hub is not lost, for all clients, over a client that goes with very many watches at once.
func TestCancellationsAlwaysFindCapacity(t *testing.T) {
	const watches = 1<<20 + 1
	l := newLink(nil, routing.Hub{}, func() { require.Fail(t, "the link ends") })
	for id := range uint64(watches) {
		l.regs[id] = registration{}
	}
	for id := range uint64(watches) {
		l.remove(id)
	}
	require.Equal(t, watches, l.sendQueue.Queued())
}
