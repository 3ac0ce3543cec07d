package app_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

func TestLiveToSeveralProxies(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		a, b := r.client("proxy1"), r.client("proxy2")
		a.watch(all(1, 1))
		a.watch(&watchv1.Registration{Id: 2, Key: []byte("k"), NextRevision: 1})
		b.watch(all(1, 1))
		b.watch(all(2, 3)) // of the future
		r.sees(a, 2, 0)
		r.world.put("k")
		r.world.put("m")
		r.world.put("k")
		r.sees(a, 1, 3, "k=v1", "m=v2", "k=v3")
		r.sees(a, 2, 3, "k=v1", "k=v3")
		r.sees(b, 1, 3, "k=v1", "m=v2", "k=v3")
		r.sees(b, 2, 3, "k=v3")
		a.unwatch(1)
		synctest.Wait()
		r.world.put("m")
		r.sees(a, 2, 4, "k=v1", "k=v3")
		require.Equal(t, "hub1:2380", r.world.announcement("hub1").GetAddress())
		require.Equal(t, consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB, r.world.announcement("hub1").GetKind())
		time.Sleep(time.Second)
		require.InDelta(t, 3, r.metric("holdfast_watch_hub_watchers", ""), 0)
		require.InDelta(t, 2, r.metric("holdfast_watch_hub_streams", ""), 0)
		require.InDelta(t, 0, r.metric("holdfast_watch_lag_revisions", ""), 0)
		a.cancel()
		r.eventually(func() bool { return r.metric("holdfast_watch_hub_watchers", "") == 2 })
	})
}

func TestCatchUpFromHistoryAndWindow(t *testing.T) {
	old := func(w *world) {
		for i := range 20 {
			w.put([]string{"k", "m"}[i%2])
		}
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		for id := uint64(1); id <= 50; id++ {
			c.watch(&watchv1.Registration{Id: id, Key: []byte("k"), NextRevision: 15})
		}
		for id := uint64(1); id <= 50; id++ {
			r.sees(c, id, 20, "k=v15", "k=v17", "k=v19")
		}
		r.world.put("k")
		r.sees(c, 50, 21, "k=v15", "k=v17", "k=v19", "k=v21")
		histories := r.world.histories
		require.Less(t, histories, 10, "one fetch serves many registrations")
		c.watch(&watchv1.Registration{Id: 60, Key: []byte("k"), NextRevision: 21})
		r.sees(c, 60, 21, "k=v21")
		require.Equal(t, histories, r.world.histories, "what the window holds is not fetched")
	})
}

// A member that is removed while another is asked is not connected to again.
func TestARemovedMemberIsLeft(t *testing.T) {
	inBubble(t, true, func(w *world) { w.put("k") }, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("k"), NextRevision: 2, PreviousKv: true})
		r.sees(c, 1, 1)
		var asked atomic.Uint64
		removed := make(chan struct{})
		r.world.do(func() {
			r.world.refuse = func(node uint64) error {
				if !asked.CompareAndSwap(0, node) {
					return nil
				}
				<-removed
				return status.Error(codes.Unavailable, "ask another")
			}
		})
		r.world.put("k") // its previous value is older than the window
		r.eventually(func() bool { return asked.Load() > 0 })
		stays := asked.Load()
		gone := 3 - stays
		r.world.do(func() { r.world.leader, r.world.removed = stays, gone })
		r.eventually(func() bool { return r.open[gone].Load() == 0 })
		close(removed)
		r.sees(c, 1, 2, "k=v2(v1)")
		require.Zero(t, r.open[gone].Load())
		require.EqualValues(t, 1, r.open[stays].Load())
	})
}

// Lost messages are noticed by the next one, or by a heartbeat if they were the last, and fetched.
func TestLostMessagesAreFetched(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 1))
		r.sees(c, 1, 0)
		n := 0
		r.world.do(func() {
			r.world.drop = func(m *feedv1.Message) bool { n++; return len(m.GetRevisions()) > 0 && n%3 == 0 }
		})
		var want []string
		for i := range 100 {
			key := fmt.Sprintf("k%d", i%7)
			revision := r.world.put(key)
			want = append(want, fmt.Sprintf("%s=v%d", key, revision))
		}
		r.sees(c, 1, 100, want...)
		require.Positive(t, r.metric("holdfast_watch_gaps_total", "hole"))
		r.world.do(func() { r.world.drop = func(m *feedv1.Message) bool { return len(m.GetRevisions()) > 0 } })
		r.world.put("last")
		r.sees(c, 1, 101, append(want, "last=v101")...)
		require.Positive(t, r.metric("holdfast_watch_backfills_total", "heartbeat"))
	})
}

func TestBusGoesAndComesBack(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 1))
		r.world.put("a")
		r.sees(c, 1, 1, "a=v1")
		r.memory.SetDown(true)
		r.world.put("b")
		r.sees(c, 1, 2, "a=v1", "b=v2")
		time.Sleep(time.Second)
		r.world.put("c")
		start := time.Now()
		r.sees(c, 1, 3, "a=v1", "b=v2", "c=v3")
		require.Less(t, time.Since(start), 50*time.Millisecond, "a direct stream brings what is new at once")
		require.Positive(t, r.metric("holdfast_watch_gaps_total", "disconnect"))
		r.memory.SetDown(false)
		time.Sleep(5 * time.Second)
		r.world.put("d")
		r.sees(c, 1, 4, "a=v1", "b=v2", "c=v3", "d=v4")
	})
}

func TestWithoutBus(t *testing.T) {
	inBubble(t, false, nil, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 1))
		r.world.put("a")
		r.sees(c, 1, 1, "a=v1")
		// The node that is followed stops applying, and another leads.
		r.world.do(func() { r.world.frozen[1] = 1; r.world.leader = 2 })
		r.world.put("b")
		r.sees(c, 1, 2, "a=v1", "b=v2")
		time.Sleep(5 * time.Second)
		r.world.put("c")
		start := time.Now()
		r.sees(c, 1, 3, "a=v1", "b=v2", "c=v3")
		require.Less(t, time.Since(start), 50*time.Millisecond, "the node that lags was left for the leader")
	})
}

func TestCompacted(t *testing.T) {
	old := func(w *world) {
		for range 10 {
			w.put("k")
		}
		w.compact = 6
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 3))
		c.watch(all(2, 6))
		r.eventually(func() bool { return c.end(1) != nil })
		require.EqualValues(t, 6, c.end(1).GetCompactRevision())
		r.sees(c, 2, 10, "k=v6", "k=v7", "k=v8", "k=v9", "k=v10")
		// What the window holds is served though it is compacted.
		r.world.put("k")
		r.sees(c, 2, 11, "k=v6", "k=v7", "k=v8", "k=v9", "k=v10", "k=v11")
		r.world.do(func() { r.world.compact = 11 })
		c.watch(all(3, 11))
		r.sees(c, 3, 11, "k=v11")
		// Changes that are compacted before the hub saw them end the watches that miss them, and no others.
		r.world.do(func() {
			for revision := int64(12); revision <= 15; revision++ {
				r.world.history = append(r.world.history, &feedv1.Revision{
					Revision: revision, Events: []*feedv1.Event{{Key: []byte("k"), Kv: []byte("x")}},
				})
			}
			r.world.published, r.world.compact = 15, 15
		})
		r.eventually(func() bool { return c.end(3) != nil })
		require.EqualValues(t, 15, c.end(3).GetCompactRevision())
		c.watch(all(4, 15))
		r.sees(c, 4, 15, "k=x")
	})
}

// A proxy that does not read delays no other proxy, and what it receives later has no unreported
// gap.
func TestSlowProxyDelaysNobody(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		slow, fast := newClient(r.t, r.hub, "slow"), r.client("fast")
		slow.watch(all(1, 1))
		fast.watch(all(1, 1))
		var want []string
		r.world.pad = strings.Repeat(" ", 512<<10)
		for i := range 80 {
			r.world.put("k")
			want = append(want, fmt.Sprintf("k=v%d", i+1))
			synctest.Wait()
		}
		r.sees(fast, 1, 80, want...)
		go slow.receive()
		r.eventually(func() bool { return slow.end(1) != nil })
		require.Equal(t, "overflow", slow.end(1).GetReason())
		got, _, position := slow.at(1)
		require.Equal(t, want[:position], got)
		require.Greater(t, len(got), 32)
		slow.watch(all(2, position+1))
		r.sees(slow, 2, 80, want[position:]...)
	})
}

func TestStoppingAsksProxiesToLeave(t *testing.T) {
	inBubble(t, true, nil, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 1))
		r.sees(c, 1, 0)
		r.stop()
		r.eventually(c.left)
		require.True(t, r.world.announcement("hub1").GetDraining())
	})
}
