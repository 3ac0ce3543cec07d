package nodeclient

import (
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// Another cluster may answer at the address a, which has no report.
func TestAFailedCallMovesOnToANodeOfThisCluster(t *testing.T) {
	tried := func(reports map[string]*consensusv1.Topology) (addresses []string) {
		client := New(cluster.Config{})
		endpoints := []cluster.Endpoint{{Address: "b"}, {Address: "a"}, {Address: "c"}}
		client.follow(&cluster.State{Endpoints: endpoints, Reports: reports})
		for range 3 {
			client.Blame(Node{Address: client.Addresses()[0]})
			addresses = append(addresses, client.Addresses()[0])
		}
		return addresses
	}
	require.Equal(t, []string{"c", "b", "c"}, tried(map[string]*consensusv1.Topology{"b": {}, "c": {}}))
	require.Equal(t, []string{"a", "c", "b"}, tried(nil))
}
