package nodeclient

import (
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// Another cluster may answer at the address a, which has no report.
func TestAFailedCallMovesOnToANodeOfThisCluster(t *testing.T) {
	client := &Client{}
	tried := func(reports map[string]*consensusv1.Topology) (addresses []string) {
		client.preferred = "b"
		endpoints := []cluster.Endpoint{{Address: "b"}, {Address: "a"}, {Address: "c"}}
		client.follow(&cluster.State{Endpoints: endpoints, Reports: reports})
		for range 3 {
			client.Blame(Node{Address: client.preferred})
			addresses = append(addresses, client.preferred)
		}
		return addresses
	}
	require.Equal(t, []string{"c", "b", "c"}, tried(map[string]*consensusv1.Topology{"b": {}, "c": {}}))
	require.Equal(t, []string{"a", "c", "b"}, tried(nil))
}
