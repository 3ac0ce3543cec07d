package routing_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
)

// A process that stood still finds its own node silent too. That member's peer URL may have changed since the start.
func TestTheOwnNodeKeepsItsEndpoint(t *testing.T) {
	members := []*consensusv1.Member{{Id: 1, PeerUrls: []string{"http://other:1"}}, {Id: 2, PeerUrls: []string{"http://moved:2"}}}
	s := routing.NewState([]string{"own:2", "other:1"})
	s.Own = "own:2"
	require.NoError(t, s.Heard("own:2", &consensusv1.Topology{ClusterId: 1, MemberId: 2, Members: members}))
	require.NoError(t, s.Heard("other:1", &consensusv1.Topology{ClusterId: 1, MemberId: 1, Members: members}))
	s.Lost("own:2")
	require.Equal(t, []string{"other:1", "own:2"}, s.Endpoints())
}
