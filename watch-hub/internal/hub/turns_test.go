package hub_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// However many watches come that begin further back, one that waits for history has its turn.
func TestNoWatchWaitsForHistoryForEver(t *testing.T) {
	const head, late = 20_000, 10_000
	limits := hub.DefaultLimits()
	limits.Scans = 1
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1, Limits: limits, Follower: window.DefaultLimits()})
	core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: head, PreviousRevision: head, LastRevision: head})
	core.Open(1, egress.New(egress.DefaultLimits()))
	id := uint64(0)
	register := func(next int64) {
		id++
		core.Register(1, &watchv1.Registration{Id: id, Key: fmt.Append(nil, id), NextRevision: next})
	}
	register(1)
	register(late)
	var begun []int64
	for range 4 {
		core.Work()
		register(1) // while the pass runs
		for _, effect := range core.Take() {
			if start, ok := effect.(hub.StartHistory); ok {
				begun = append(begun, start.After+1)
				core.History(start.Scan, &feedv1.Message{PreviousRevision: start.After, LastRevision: start.UpTo})
			}
		}
	}
	require.Equal(t, []int64{1, late, 1, 1}, begun)
}

// Who misses little before the window waits for no long walk, of its own range or of others; and such requests are bounded too.
func TestAShortCatchUpDoesNotWaitForLongOnes(t *testing.T) {
	const head = 1_000_000
	limits := hub.DefaultLimits()
	for name, c := range map[string]struct {
		walks int
		key   string
	}{
		"of its range":    {1, "far0"},
		"of other ranges": {2 * limits.Scans, "other"},
	} {
		t.Run(name, func(t *testing.T) {
			core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1, Limits: limits, Follower: window.DefaultLimits()})
			core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: head, PreviousRevision: head, LastRevision: head})
			core.Open(1, egress.New(egress.DefaultLimits()))
			id := uint64(0)
			register := func(key string, next int64) (asked []hub.StartHistory) {
				id++
				core.Register(1, &watchv1.Registration{Id: id, Key: []byte(key), NextRevision: next})
				for core.Work() {
				}
				for _, effect := range core.Take() {
					if start, ok := effect.(hub.StartHistory); ok {
						asked = append(asked, start)
					}
				}
				return asked
			}
			for i := range c.walks {
				register(fmt.Sprint("far", i), 1)
			}
			asked := register(c.key, head-5)
			require.Len(t, asked, 1)
			require.Empty(t, register(c.key, head-3), "the short walk is shared")
			core.History(asked[0].Scan, &feedv1.Message{PreviousRevision: head - 6, LastRevision: head})
			require.Equal(t, 2, core.Stats().Live)
			require.Empty(t, register("far0", head/2), "the long walk is still shared")
			requests := 0
			for i := range 3 * limits.Scans {
				requests += len(register(fmt.Sprint("near", i), head-5))
			}
			require.Equal(t, limits.Scans, requests)
		})
	}
}
