package fanout

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// choices is a Hubs with a link to each of two hubs that nobody runs; what is heard of them is made up.
type choices struct {
	*Hubs
	a, b routing.Hub
	left map[string]int
}

func newChoices(ctx context.Context) *choices {
	log := slog.New(slog.DiscardHandler)
	c := &choices{
		Hubs: NewHubs(HubsConfig{Log: log, Topology: topology.New(topology.Config{Log: log})}), left: map[string]int{},
		a: routing.Hub{Name: "a", Run: 1, Address: "a:1"}, b: routing.Hub{Name: "b", Run: 1, Address: "b:1"},
	}
	for _, hub := range []routing.Hub{c.a, c.b} {
		_, cancel := context.WithCancel(ctx)
		c.links[hub] = newLink(c.Hubs, hub, func() { c.left[hub.Name]++; cancel() })
	}
	return c
}

// hears makes the hubs report that they are idle at a revision.
func (c *choices) hears(revision int64, hubs ...routing.Hub) {
	for _, hub := range hubs {
		l := c.links[hub]
		l.heard.Store(l.now())
		l.take(&watchv1.HubResponse{LiveFrom: revision, LiveTo: revision})
	}
}

// Beside a node the node's own hub is taken, others only while it cannot be had, and what went to others comes back.
func TestTheOwnNodesHubIsPreferred(t *testing.T) {
	c := newChoices(t.Context())
	a, b := c.a, c.b
	split := &routing.Table{Hubs: []routing.Hub{a, b}}
	beside := &routing.Table{Own: "b:1", Hubs: []routing.Hub{a, b}}
	require.Equal(t, []routing.Hub{a, b}, c.candidates(split, time.Now()), "before any was heard")
	require.Equal(t, []routing.Hub{b}, c.candidates(beside, time.Now()))
	c.hears(5, a)
	require.Equal(t, []routing.Hub{a}, c.candidates(split, time.Now()), "one that was heard goes before one that was not")
	c.hears(5, b)
	require.Equal(t, []routing.Hub{a, b}, c.candidates(split, time.Now()))

	require.False(t, c.reconcile(split))
	require.Empty(t, c.left)
	c.avoid[b] = time.Now().Add(time.Hour)
	require.False(t, c.reconcile(beside))
	require.Equal(t, []routing.Hub{a}, c.candidates(beside, time.Now()))
	require.Empty(t, c.left, "the other is better than none")
	delete(c.avoid, b)
	require.False(t, c.reconcile(beside))
	require.Equal(t, map[string]int{"a": 1}, c.left)
}

// A hub that is idle at a revision that others passed long ago gets no watches until it catches up,
// unless there is no other hub.
func TestAHubThatIsBehind(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newChoices(t.Context())
		table := &routing.Table{Hubs: []routing.Hub{c.a, c.b}}
		runOnce := func(a, b int64) []routing.Hub {
			time.Sleep(time.Second)
			c.hears(a, c.a)
			c.hears(b, c.b)
			c.reconcile(table)
			return c.candidates(table, time.Now())
		}
		for r := range int64(6) {
			require.Len(t, runOnce(r+1, r), 2, "one is a little before the other")
		}
		for range 3 {
			require.Len(t, runOnce(9, 7), 2)
		}
		require.Equal(t, []routing.Hub{c.a}, runOnce(9, 7))
		require.Len(t, runOnce(9, 9), 2, "it caught up")
		c.know(20) // by a barrier
		for range 6 {
			runOnce(9, 9)
		}
		require.Len(t, runOnce(9, 9), 2, "both are behind: better than none")
		require.Equal(t, []routing.Hub{c.b}, runOnce(9, 20))
		require.Empty(t, c.left, "their streams stay, to see when they are level again")
	})
}

// A hub that says its last interval again holds changes back, and is at work on them.
func TestAHubThatHoldsChangesBackIsNotBehind(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newChoices(t.Context())
		table := &routing.Table{Hubs: []routing.Hub{c.a, c.b}}
		c.hears(7, c.a, c.b)
		for range 6 {
			time.Sleep(time.Second)
			c.hears(9, c.a)
			c.links[c.b].heard.Store(c.links[c.b].now())
			c.links[c.b].take(&watchv1.HubResponse{LiveFrom: 6, LiveTo: 7})
			c.reconcile(table)
			require.Len(t, c.candidates(table, time.Now()), 2)
		}
		c.hears(7, c.b)
		require.Equal(t, []routing.Hub{c.a}, c.candidates(table, time.Now()))
	})
}

// A hub that is silent gets no new watches.
func TestUnresponsiveHub(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newChoices(t.Context())
		table := &routing.Table{Hubs: []routing.Hub{c.a, c.b}}
		c.hears(5, c.a, c.b)
		time.Sleep(time.Duration(StaleAfter) + time.Second)
		c.hears(5, c.a)
		require.Equal(t, []routing.Hub{c.a}, c.candidates(table, time.Now()))
		c.hears(5, c.b)
		require.Len(t, c.candidates(table, time.Now()), 2)
	})
}

// What was with a hub comes back to it, however short the time was in which it was unhealthy.
func TestBrieflyUnhealthyHubTakesItsShare(t *testing.T) {
	c := newChoices(t.Context())
	both, now := []routing.Hub{c.a, c.b}, time.Now()
	require.Empty(t, c.balance(both, now))
	require.Empty(t, c.balance(both, now.Add(balanceAfter)))

	now = now.Add(time.Minute)
	require.Empty(t, c.balance([]routing.Hub{c.a}, now))
	const watches = 100 // all of them go to the other hub
	share := 0
	for id := range uint64(watches) {
		w := &watch.Watch{Key: fmt.Sprint(id)}
		c.links[c.a].regs[id] = registration{watch: w}
		share += choose(w.Key, both)
	}
	now = now.Add(balanceAfter / 2)
	require.Empty(t, c.balance(both, now), "it may go again")
	require.Positive(t, share)
	require.Len(t, c.balance(both, now.Add(balanceAfter)), share)
}

// Watches leave a hub that reports itself unhealthy, but only for a healthy one.
func TestWatchesLeaveAnUnhealthyHubOnlyForAHealthyOne(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newChoices(t.Context())
		table := &routing.Table{Hubs: []routing.Hub{c.a, c.b}}
		c.links[c.a].regs[1] = registration{watch: &watch.Watch{}}
		moved := func(seconds int, aUnhealthy, bUnhealthy bool) (all []placement) {
			for range seconds {
				time.Sleep(time.Second)
				c.hears(5, c.a, c.b)
				c.links[c.a].take(&watchv1.HubResponse{LiveFrom: 5, LiveTo: 5, Unfit: aUnhealthy})
				c.links[c.b].take(&watchv1.HubResponse{LiveFrom: 5, LiveTo: 5, Unfit: bUnhealthy})
				moves, _ := c.check(table)
				all = append(all, moves...)
			}
			return all
		}
		require.Empty(t, moved(10, true, true))
		require.Len(t, c.candidates(table, time.Now()), 2, "better than none")
		require.Len(t, moved(1, true, false), 1)
		require.Equal(t, []routing.Hub{c.b}, c.candidates(table, time.Now()))
	})
}

// A hub that advances, but more slowly than the cluster, is left too.
func TestAHubThatFallsBehind(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newChoices(t.Context())
		table := &routing.Table{Hubs: []routing.Hub{c.a, c.b}}
		for second := range int64(4) {
			time.Sleep(time.Second)
			c.hears(100*(second+1), c.a)
			c.links[c.b].heard.Store(c.links[c.b].now())
			c.links[c.b].take(&watchv1.HubResponse{LiveFrom: second, LiveTo: second + 1})
			c.reconcile(table)
		}
		require.Equal(t, []routing.Hub{c.a}, c.candidates(table, time.Now()))
		require.Equal(t, time.Now(), c.CurrentAt())
		time.Sleep(time.Duration(StaleAfter))
		c.reconcile(table)
		require.Equal(t, time.Duration(StaleAfter), time.Since(c.CurrentAt()), "since the last message of the better hub")
	})
}

// Watches leave the hub of a degraded member, even the proxy's own, while another is healthy.
func TestWatchesLeaveTheHubOfADegradedMember(t *testing.T) {
	c := newChoices(t.Context())
	table := &routing.Table{Own: "a:1", Hubs: []routing.Hub{c.a, c.b}, Nodes: []routing.Node{{Endpoint: "a:1", Degraded: "disk"}}}
	c.links[c.a].regs[1] = registration{watch: &watch.Watch{}}
	c.hears(5, c.a)
	moves, _ := c.check(table)
	require.Empty(t, moves, "the other hub has not responded yet")
	require.Empty(t, c.left)

	c.hears(5, c.b)
	moves, _ = c.check(table)
	require.Len(t, moves, 1)
	require.Equal(t, []routing.Hub{c.b}, c.candidates(table, time.Now()))

	table.Nodes[0].Degraded = ""
	c.check(table)
	require.Equal(t, map[string]int{"b": 1}, c.left)
}
