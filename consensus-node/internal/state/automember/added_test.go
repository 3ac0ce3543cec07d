package automember

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

func TestOnlyAnOperatorsUnstartedMemberIsAdded(t *testing.T) {
	urls := []string{"d"}
	require.True(t, Added(member.Member{ID: 4, PeerURLs: urls}, "token"))
	require.False(t, Added(member.Member{ID: 4, Name: "d", PeerURLs: urls}, "token"))
	require.False(t, Added(member.Member{ID: DirID(4), PeerURLs: urls}, "token"))
	require.False(t, Added(member.Member{ID: member.InitialID(urls, "token"), PeerURLs: urls}, "token"))
}

func TestTakingAnAddedID(t *testing.T) {
	added, started := member.Member{ID: 4, PeerURLs: []string{"d"}}, member.Member{ID: 4, Name: "d", PeerURLs: []string{"d"}}
	roster := func(leader uint64, more ...member.Member) Roster {
		return Roster{Leader: leader, List: member.NewList(append(three(), more...), nil, member.Version{})}
	}
	foreign := roster(0, added)
	foreign.ClusterID = 9
	for name, test := range map[string]struct {
		others map[uint64]Roster
		at     Report
		take   bool
		wait   string
	}{
		"the leader":         {others: map[uint64]Roster{1: roster(1, added)}, at: empty(7), take: true},
		"half of the voters": {others: map[uint64]Roster{1: roster(0, added), 2: roster(0, added), 3: roster(0)}, take: true},
		"one stale voter":    {others: map[uint64]Roster{1: roster(0, added)}, wait: "only 1 of 4 voters"},
		"another cluster":    {others: map[uint64]Roster{1: roster(0, added), 2: foreign}, wait: "only 1 of 4 voters"},
		"has started":        {others: map[uint64]Roster{1: roster(0, added), 2: roster(0, added), 3: roster(0, started)}},
		"removed again":      {others: map[uint64]Roster{1: roster(3, added), 2: roster(3, added), 3: roster(3)}},
		"a duplicate":        {others: map[uint64]Roster{1: roster(1, added)}, at: empty(8), wait: "another process"},
	} {
		t.Run(name, func(t *testing.T) {
			take, wait := (&Newcomer{DirID: 7}).MayTake(added, roster(0, added), test.others, Reports{"d": test.at})
			require.Equal(t, test.take, take)
			require.Contains(t, wait, test.wait)
			require.Equal(t, test.wait == "", wait == "", wait)
		})
	}
}

func TestAJoinLeavesAnAddedMember(t *testing.T) {
	up := Link{Connected: true, CaughtUp: true}
	c := &Cluster{
		Leader: 1, List: member.NewList(append(three(), member.Member{ID: 4, PeerURLs: []string{"d"}}), nil, member.Version{}), LearnersMax: 1,
		Reports: Reports{"a": running(1), "b": running(2), "c": running(3), "d": empty(DirID(7))}, Links: map[uint64]Link{1: up, 2: up, 3: up},
	}
	r := &peerv1.ReconcileRequest{Goal: Join, Name: "d", PeerUrls: []string{"d"}, Ticket: DirID(7), TakesAddedId: true}
	require.Contains(t, c.Decide(r).Wait, "an operator added member 4")
	r.TakesAddedId = false
	require.Equal(t, member.Remove, c.Decide(r).Kind, "an older release can only join under its directory ID")
}
