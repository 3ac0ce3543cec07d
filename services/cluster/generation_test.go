package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func inGeneration(cluster, generation uint64, report *consensusv1.Topology) *consensusv1.Topology {
	report.ClusterId, report.LeaseMembership = cluster, &feedv1.View{Lineage: generation}
	return report
}

// The service follows generation 5 of cluster 9 at a, and then b reports another generation.
func TestOtherGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		cluster, generation, leader uint64
		oursIsDown, wasOurs         bool
		replaced, conflict          bool
	}{
		"later generation":                    {cluster: 9, generation: 6, replaced: true},
		"leftover member":                     {cluster: 9, generation: 4},
		"leftover member, ours is down":       {cluster: 9, generation: 4, oursIsDown: true, wasOurs: true},
		"leftover majority":                   {cluster: 9, generation: 4, leader: 2, oursIsDown: true, conflict: true},
		"restored with a clock that is late":  {cluster: 9, generation: 4, leader: 2, oursIsDown: true, wasOurs: true, replaced: true, conflict: true},
		"restored by an earlier release":      {cluster: 9, leader: 2, oursIsDown: true, wasOurs: true, replaced: true, conflict: true},
		"restored under a new token":          {cluster: 8, generation: 6, leader: 2, oursIsDown: true, wasOurs: true, replaced: true, conflict: true},
		"a member started its own cluster":    {cluster: 8, generation: 6, leader: 2, wasOurs: true, conflict: true},
		"wrong endpoint, ours is down":        {cluster: 8, generation: 6, leader: 2, oursIsDown: true, conflict: true},
		"wrong endpoint that has lost quorum": {cluster: 8, generation: 6, conflict: true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, own := range []string{"", "a:1"} {
				s := track(t, own, "a:1", "b:1")
				ours := inGeneration(9, 5, report(1, 1, 1, 1, "a", "b"))
				ours.Members[1].ClientUrls = []string{"http://b:2"}
				s.joined("a:1", ours)
				if c.oursIsDown {
					s.lost("a:1")
				}
				_, err := s.Joined("b:1", inGeneration(c.cluster, c.generation, report(2, c.leader, 7, 9, "b")))
				require.Error(t, err)
				after := s.failed("b:1", err)
				require.Equal(t, generation.ID{Cluster: 9, Generation: 5}, after.History)
				require.Equal(t, c.replaced && own == "", after.replaced(err, c.wasOurs))
				require.Equal(t, c.conflict && own == "", after.Conflict() != nil)
			}
		})
	}
}

// The members were bootstrapped while b, which has the data, was down.
func TestInitialMemberInAnotherCluster(t *testing.T) {
	s := track(t, "a:1", "a:1", "b:1")
	s.joined("a:1", inGeneration(9, 5, report(1, 1, 1, 1, "a", "b")))
	_, err := s.Joined("b:1", inGeneration(8, 4, report(2, 2, 1, 1, "b")))
	require.ErrorContains(t, s.failed("b:1", err).Conflict(), `second cluster beside that of the initial member "b"`)
}

func TestJoiningMemberHasNoGeneration(t *testing.T) {
	s := track(t, "", "a:1", "b:1")
	s.joined("b:1", inGeneration(9, 4, report(2, 1, 1, 0)))
	require.Zero(t, s.History)
	s.joined("a:1", inGeneration(9, 5, report(1, 1, 1, 2, "a", "b")))
	s.joined("b:1", inGeneration(9, 4, report(2, 1, 2, 0)))
	require.Equal(t, generation.ID{Cluster: 9, Generation: 5}, s.History)
}

// A member that the restore left out answers, while the restored node a has had no leader yet.
func TestPendingGenerationIsAwaited(t *testing.T) {
	for _, own := range []string{"", "a:1"} {
		testutil.Simulate(t, func(t *testing.T) {
			nodes, pending := &fakeNodes{}, report(1, 0, 1, 2, "a", "b")
			pending.LineagePending = true
			a := nodes.add("a:1", pending)
			if own != "" {
				nodes.add("b:1", inGeneration(9, 4, report(2, 0, 8, 2, "a", "b")))
			}
			c, _, _ := start(t, Config{Endpoints: []string{"a:1", "b:1"}, Own: own, Dial: nodes.dial})
			time.Sleep(2 * time.Duration(silenceTimeout))
			state, _ := c.State()
			require.Zero(t, state.History)
			if own == "" {
				require.ErrorContains(t, state.Err(), "a:1: waiting for the first leader")
			}
			a.mu.Lock()
			a.report = inGeneration(9, 5, report(1, 1, 2, 2, "a", "b"))
			a.mu.Unlock()
			synctest.Sleep(2 * time.Second)
			state, _ = c.State()
			require.Equal(t, generation.ID{Cluster: 9, Generation: 5}, state.History)
			require.EqualValues(t, 2, state.Term)
		})
	}
}
