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

// However many watches want the previous values of a large deletion, each in a range of its own, what waits for them is bounded; and each gets
// all of it.
func TestMemoryOfWhatWaitsForPreviousValues(t *testing.T) {
	const keys, watches, most = 5000, 100, 12 << 20
	for name, c := range map[string]struct {
		live        bool // when the deletion comes
		windowBytes int
	}{
		"live":                  {true, 1 << 30},
		"in the window":         {false, 1 << 30},
		"older than the window": {false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			limits := hub.DefaultLimits()
			limits.HeldBytes = 1 << 20
			core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: c.windowBytes, Limits: limits, Follower: window.DefaultLimits()})
			core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: 9, PreviousRevision: 9, LastRevision: 9})
			queue := egress.New(egress.Limits{QueueBytes: 1 << 20, ResponseBytes: 1 << 20, ResponseEntries: 100})
			core.Open(1, queue)
			events := make([]*feedv1.Event, keys)
			for i := range events {
				events[i] = &feedv1.Event{Key: fmt.Appendf(nil, "k%07d", i), Deleted: true, PreviousModRevision: 3}
			}
			before, lastID, got := liveBytes(), uint64(0), 0
			register := func() {
				lastID++
				core.Register(1, &watchv1.Registration{
					Id: lastID, Key: []byte("k"), RangeEnd: fmt.Appendf(nil, "l%d", lastID), NextRevision: 10, PreviousKv: true,
				})
			}
			registerAll := func() {
				for range watches {
					register()
				}
			}
			if c.live {
				registerAll()
			}
			deletion := change(core, 10, events...)
			change(core, 11)
			if !c.live {
				registerAll()
			}
			for round := 0; got < watches; round++ {
				require.Less(t, round, 10*watches, "%d have it: %s", got, hub.Places(core))
				for core.Work() {
				}
				require.Less(t, liveBytes()-before, most)
				for _, effect := range core.Take() {
					switch effect := effect.(type) {
					case hub.LookUp:
						core.Values(effect.Keys, make([][]byte, len(effect.Keys)))
					case hub.StartHistory:
						core.History(effect.Scan, &feedv1.Message{PreviousRevision: 9, LastRevision: 10, Revisions: []*feedv1.Revision{deletion}})
					}
				}
				for r, relieved := queue.Take(); r != nil; r, relieved = queue.Take() {
					if relieved {
						core.Relieved(1)
					}
					for _, d := range r.GetDeliveries() {
						require.Len(t, d.GetRegistrations(), 1)
						require.Len(t, d.GetRevisions()[0].GetEvents(), keys)
						got++
					}
					for _, ended := range r.GetEnded() {
						require.Equal(t, hub.ReasonOverflow, ended.GetReason())
						register()
					}
				}
			}
		})
	}
}

// change lets a core hear of one revision.
func change(core *hub.Core, revision int64, events ...*feedv1.Event) *feedv1.Revision {
	r := &feedv1.Revision{Revision: revision, Events: events}
	core.Receive(&feedv1.Message{
		Version: 1, ClusterId: clusterID, HeadRevision: revision, PreviousRevision: revision - 1, LastRevision: revision, Revisions: []*feedv1.Revision{r},
	})
	return r
}

// A revision is exempt from the limit for previous values, but its memory is reported.
func TestARevisionThatExceedsTheLimitIsReported(t *testing.T) {
	const keys, valueBytes = 10, 1 << 20
	limits := hub.DefaultLimits()
	limits.HeldBytes = valueBytes
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1 << 20, Limits: limits, Follower: window.DefaultLimits()})
	core.Receive(&feedv1.Message{Version: 1, ClusterId: clusterID, HeadRevision: 9, PreviousRevision: 9, LastRevision: 9})
	core.Open(1, egress.New(egress.DefaultLimits()))
	core.Register(1, &watchv1.Registration{Id: 1, Key: []byte("k"), RangeEnd: []byte("l"), NextRevision: 10, PreviousKv: true})
	events := make([]*feedv1.Event, keys)
	for i := range events {
		events[i] = &feedv1.Event{Key: fmt.Append(nil, "k", i), Deleted: true, PreviousModRevision: 3}
	}
	change(core, 10, events...)
	lookUp, ok := core.Take()[0].(hub.LookUp)
	require.True(t, ok)
	for i := range keys {
		core.Values(lookUp.Keys[i:i+1], [][]byte{make([]byte, valueBytes)})
		require.InEpsilon(t, (i+1)*valueBytes, core.Stats().QueuedBytes, 0.01)
	}
}
