package automember

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

func TestAMoveNeedsEvidence(t *testing.T) {
	mover := running(3)
	mover.Ticket = DirID(7)
	allMoved := map[string][]string{"a": {"a2"}, "b": {"b2"}, "c": {"c2"}}
	for name, test := range map[string]struct {
		b, c   Report // at the old URLs
		listed map[string][]string
		wait   string // empty if c is updated
	}{
		"silent":                {b: running(2), wait: `"member update 3 --peer-urls=c2"`},
		"refuses":               {b: running(2), c: Report{Refused: true}},
		"another process":       {b: running(2), c: empty(9)},
		"reaches the mover too": {b: running(2), c: mover},
		"the original":          {b: running(2), c: running(3), listed: allMoved, wait: "another process runs as member 3"},
		"all have moved":        {listed: allMoved},
		"the last to move":      {b: running(2), listed: map[string][]string{"a": {"a"}, "b": {"b"}, "c": {"c2"}}},
		"b has not moved":       {b: running(2), listed: allMoved, wait: "member update"},
		"listed elsewhere":      {listed: map[string][]string{"c": {"c3"}}, wait: "member update"},
	} {
		t.Run(name, func(t *testing.T) {
			c := &Cluster{
				Leader: 1, List: member.NewList(three(), nil, member.Version{}), ListedURLs: test.listed,
				Reports: Reports{"a": running(1), "b": test.b, "c": test.c, "c2": mover}, Links: map[uint64]Link{3: {Connected: true}},
			}
			d := c.Decide(&peerv1.ReconcileRequest{Goal: Move, MemberId: 3, PeerUrls: []string{"c2"}, Ticket: DirID(7)})
			require.Contains(t, d.Wait, test.wait)
			require.Equal(t, test.wait == "", d.Kind == member.Update && d.Member != nil, d)
		})
	}
}
