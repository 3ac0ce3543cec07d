package hub_test

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// newCore makes a core at revision 9 with a window that holds one revision.
func newCore() *hub.Core {
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1, Limits: hub.DefaultLimits(), Follower: window.DefaultLimits()})
	core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: 9, PreviousRevision: 9, LastRevision: 9})
	return core
}

// What waits for a proxy that did not read goes with its stream.
func TestTheQueueOfAClosedStreamIsLetGo(t *testing.T) {
	core := newCore()
	queue := egress.New(egress.Limits{QueueBytes: 1, ResponseBytes: 1, ResponseEntries: 1})
	core.Open(1, queue)
	core.Register(1, &watchv1.Registration{Id: 1, Key: []byte("k"), NextRevision: 10})
	change(core, 10, &feedv1.Event{Key: []byte("k")})
	change(core, 11, &feedv1.Event{Key: []byte("k")})
	require.Zero(t, core.Stats().Registrations, "there was no room")
	core.Close(1)
	for core.Work() {
	}
	left := weak.Make(queue)
	runtime.GC()
	require.Nil(t, left.Value())
	runtime.KeepAlive(core)
}

// Revisions that have left the window are not retained for the watches they were dispatched to.
func TestDispatchedRevisionsAreLetGo(t *testing.T) {
	core := newCore()
	change(core, 10)
	left := weak.Make(change(core, 11))
	for range core.Dispatched {
	}
	change(core, 12)
	runtime.GC()
	require.Nil(t, left.Value())
	runtime.KeepAlive(core)
}

// A large deletion leaves nothing of its look-ups.
func TestLookUpsAreLetGo(t *testing.T) {
	const keys, most = 100_000, 1 << 20
	core := newCore()
	queue := egress.New(egress.DefaultLimits())
	core.Open(1, queue)
	core.Register(1, &watchv1.Registration{Id: 1, RangeEnd: []byte{0}, NextRevision: 10, PreviousKv: true})
	before := liveBytes()
	events := make([]*feedv1.Event, keys)
	for i := range events {
		events[i] = &feedv1.Event{Key: fmt.Appendf(nil, "/registry/pods/%07d", i), Deleted: true, PreviousModRevision: 3}
	}
	change(core, 10, events...)
	looked := 0
	for _, effect := range core.Take() {
		lookup := effect.(hub.LookUp) //nolint:forcetypeassert // there is nothing else to do
		core.Values(lookup.Keys, make([][]byte, len(lookup.Keys)))
		looked += len(lookup.Keys)
	}
	require.Equal(t, keys, looked)
	for r, _ := queue.Take(); r != nil; r, _ = queue.Take() {
	}
	for range core.Dispatched {
	}
	change(core, 11)
	change(core, 12)
	require.Less(t, liveBytes()-before, most)
	runtime.KeepAlive(core)
}
