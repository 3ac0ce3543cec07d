package hub_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// A node takes messages up to a bound: what is asked of it stays far below, however long the keys are.
func TestRequestsAreBoundedInBytes(t *testing.T) {
	const requestBytes, count = 1 << 20, 12
	limits := hub.DefaultLimits()
	limits.Scans = count
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1, Limits: limits, Follower: window.DefaultLimits()})
	core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: 9, PreviousRevision: 9, LastRevision: 9})
	core.Open(1, egress.New(egress.DefaultLimits()))
	core.Register(1, &watchv1.Registration{Id: 1, RangeEnd: []byte{0}, NextRevision: 10, PreviousKv: true})
	changes := &feedv1.Revision{Revision: 10}
	for i := range uint64(count) {
		key := []byte(fmt.Sprint(i, strings.Repeat(" ", 300<<10)))
		if i == 5 {
			key = append(key, make([]byte, 2*requestBytes)...)
		}
		core.Register(1, &watchv1.Registration{Id: 2 + i, Key: key, NextRevision: 2})
		changes.Events = append(changes.Events, &feedv1.Event{Key: key, PreviousModRevision: 3})
	}
	core.Work()
	core.Receive(&feedv1.Message{
		Version: 1, ClusterId: clusterID, HeadRevision: 10, PreviousRevision: 9, LastRevision: 10, Revisions: []*feedv1.Revision{changes},
	})
	ranges, keys := 0, 0
	for _, effect := range core.Take() {
		asked, bytes := 0, 0
		switch effect := effect.(type) {
		case hub.StartHistory:
			asked = len(effect.Ranges)
			ranges += asked
			for _, r := range effect.Ranges {
				bytes += len(r.GetKey()) + len(r.GetRangeEnd())
			}
		case hub.LookUp:
			asked = len(effect.Keys)
			keys += asked
			for _, k := range effect.Keys {
				bytes += len(k.GetKey())
			}
		}
		require.True(t, asked == 1 || bytes <= requestBytes, "%T of %d: %d bytes", effect, asked, bytes)
	}
	require.Equal(t, []int{count, count}, []int{ranges, keys})
}
