package hub_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// bytesPerWatch bounds what an idle watch of a key of its own takes in a hub.
const bytesPerWatch = 180

func TestMemoryOfIdleWatches(t *testing.T) {
	const watches = 20_000
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1 << 20, Limits: hub.DefaultLimits(), Follower: window.DefaultLimits()})
	core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: 9, LastRevision: 9})
	queue := egress.New(egress.DefaultLimits())
	core.Open(1, queue)
	before := liveBytes()
	for id := range uint64(watches) {
		core.Register(1, &watchv1.Registration{Id: id + 1, Key: fmt.Appendf(nil, "/registry/pods/%07d", id), NextRevision: 10})
		if id%100 == 0 {
			queue.Take()
		}
	}
	for response, _ := queue.Take(); response != nil; response, _ = queue.Take() {
	}
	core.Tick()
	each := (liveBytes() - before) / watches
	t.Logf("%d bytes for each watch", each)
	require.Less(t, each, bytesPerWatch)
	require.Equal(t, watches, core.Stats().Live)
}

// liveBytes is what is reachable.
func liveBytes() int {
	runtime.GC()
	runtime.GC() // what is in a sync.Pool survives one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}
