package routing_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/routing"
)

func TestReadsAvoidUnhealthyMembers(t *testing.T) {
	table := &routing.Table{Leader: 2, Own: "a:1", Nodes: []routing.Node{
		{ID: 1, Endpoint: "a:1", Up: true, Unhealthy: true},
		{ID: 2, Endpoint: "b:1", Up: true, Follows: true},
		{ID: 3, Endpoint: "c:1", Up: true, Follows: true},
	}}
	route := func(class routing.Class) string {
		endpoint, _ := table.Route(class, 0, "")
		return endpoint
	}
	require.Equal(t, "b:1", route(routing.Linearizable))
	require.Equal(t, "b:1", route(routing.Serializable))
	require.Equal(t, "a:1", route(routing.Member))
	require.Equal(t, []string{"c:1", "b:1", "a:1"}, table.Spare())

	table.Leader, table.Nodes[1].Up, table.Nodes[2].Follows = 0, false, false
	require.Equal(t, "c:1", route(routing.Serializable))
	table.Nodes[2].Up = false
	require.Equal(t, "a:1", route(routing.Serializable), "the last member left")
}
