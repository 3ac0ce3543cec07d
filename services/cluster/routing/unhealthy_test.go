package routing_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

func TestReadsAvoidUnhealthyMembers(t *testing.T) {
	table := &routing.Table{Leader: 2, Own: "a:1", Nodes: []routing.Node{
		{ID: 1, Endpoint: "a:1", Up: true, Unhealthy: true},
		{ID: 2, Endpoint: "b:1", Up: true, Follows: true},
		{ID: 3, Endpoint: "c:1", Up: true, Follows: true},
	}}
	route := func(class routing.Class) string {
		endpoint, _ := table.First(routing.Query{Class: class})
		return endpoint
	}
	require.Equal(t, "b:1", route(routing.Linearizable))
	require.Equal(t, "b:1", route(routing.Serializable))
	require.Equal(t, "a:1", route(routing.Member))

	table.Leader, table.Nodes[1].Up, table.Nodes[2].Follows = 0, false, false
	require.Equal(t, "c:1", route(routing.Serializable))
	table.Nodes[2].Up = false
	require.Equal(t, "a:1", route(routing.Serializable), "the last member left")
}

func TestAnUnhealthyMemberDoesNotFollow(t *testing.T) {
	state, err := cluster.NewState([]string{"http://a:1"}, "").Joined("a:1", &consensusv1.Topology{
		ClusterId: 0xc, MemberId: 1, Leader: 2, Term: 1, Unhealthy: true,
		Members: []*consensusv1.Member{{Id: 1, PeerUrls: []string{"http://a:1"}}},
	})
	require.NoError(t, err)
	require.Equal(t, []routing.Node{{ID: 1, Endpoint: "a:1", Up: true, Unhealthy: true}}, new(routing.Table).With(state, time.Time{}).Nodes)
}
