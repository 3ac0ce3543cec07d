package routing

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPreferredNodes(t *testing.T) {
	for _, test := range []struct {
		zone, own string
		lagging   bool
		want      string // for one key, and for a range
	}{
		{want: "[replicaC replicaD] [replicaC replicaD]"},
		{zone: "a", want: "[replicaC replicaD] [replicaC replicaD]"},
		{zone: "b", want: "[replicaC replicaD] [followerB]"},
		{zone: "c", want: "[replicaC] [replicaC]"},
		{lagging: true, want: "[] []"},
		{zone: "a", lagging: true, want: "[] [leaderA]"},
		{zone: "c", lagging: true, want: "[] []"},
		{zone: "b", own: "followerB", want: "[] []"},
		{own: "replicaD", want: "[replicaD] [replicaD]"},
		{own: "replicaD", lagging: true, want: "[] []"},
	} {
		table := &Table{Leader: 1, Own: test.own, Nodes: []Node{
			{ID: 1, Endpoint: "leaderA", Zone: "a", Follows: true},
			{ID: 2, Endpoint: "followerB", Zone: "b", Follows: true},
			{ID: 3, Endpoint: "slowC", Zone: "c", Follows: true, Degraded: "disk"},
			{ID: 4, Endpoint: "replicaC", Zone: "c", Replica: true, Current: !test.lagging},
			{ID: 5, Endpoint: "replicaD", Zone: "d", Replica: true, Current: !test.lagging},
		}}
		table.Place(test.zone)
		require.Equal(t, test.want, fmt.Sprint(table.Preferred(false), table.Preferred(true)), "%+v", test)
		require.Equal(t, test.zone != "" && test.zone != "a", table.Remote("leaderA"), "%+v", test)
	}
}
