package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

func TestChoice(t *testing.T) {
	ours, alone := inGeneration(9, 5, report(1, 1, 1, 3, "a", "b", "c")), inGeneration(9, 6, report(1, 1, 1, 5, "a"))
	stranger := inGeneration(8, 7, report(3, 3, 1, 1, "c"))
	forced := inGeneration(9, 6, report(1, 1, 1, 5, "a"))
	forced.InitialPeerUrls = []string{"http://a:1", "http://b:1", "http://c:1"}
	// An answer is nil for an endpoint that is down. One without an entry has not been tried.
	type answers = map[string]*consensusv1.Topology
	for name, c := range map[string]struct {
		answers answers
		want    generation.ID
	}{
		"a majority does not wait": {answers{"a:1": ours, "b:1": ours}, generation.ID{Cluster: 9, Generation: 5}},
		"one waits for the others": {answers{"a:1": ours, "b:1": nil}, generation.ID{}},
		"one that lists the others": {
			answers{"a:1": ours, "b:1": nil, "c:1": nil}, generation.ID{Cluster: 9, Generation: 5},
		},
		"one beside a stranger": {
			answers{"a:1": ours, "b:1": nil, "c:1": stranger}, generation.ID{Cluster: 9, Generation: 5},
		},
		"only the stranger":       {answers{"a:1": nil, "b:1": nil, "c:1": stranger}, generation.ID{}},
		"one that lists no other": {answers{"a:1": alone, "b:1": nil, "c:1": nil}, generation.ID{}},
		"one that once listed the others": {
			answers{"a:1": forced, "b:1": nil, "c:1": nil}, generation.ID{Cluster: 9, Generation: 6},
		},
		"the later generation": {answers{"a:1": alone, "b:1": ours}, generation.ID{Cluster: 9, Generation: 6}},
	} {
		t.Run(name, func(t *testing.T) {
			s := track(t, "", "a:1", "b:1", "c:1")
			for address, answer := range c.answers {
				if answer == nil {
					s.lost(address)
				} else {
					s.State, _ = s.answered(address, answer)
				}
			}
			require.Equal(t, c.want, s.choice())
		})
	}
}

func TestAStrangerDoesNotReplaceAClusterThatIsDown(t *testing.T) {
	s := track(t, "", "a:1", "b:1", "c:1")
	s.joined("a:1", inGeneration(9, 5, report(1, 1, 1, 3, "a", "b", "c")))
	s.lost("a:1")
	s.lost("b:1")
	_, err := s.Joined("c:1", inGeneration(8, 7, report(3, 3, 1, 1, "c")))
	require.Error(t, err)
	require.False(t, s.failed("c:1", err).replaced(err, true))
}
