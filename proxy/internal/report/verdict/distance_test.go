package verdict

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func (c cluster) apart(a, b int, ms uint64) {
	for _, pair := range [][2]int{{a, b}, {b, a}} {
		d := c[pair[0]].Description
		if d.RoundTripUs == nil {
			d.RoundTripUs = map[uint64]uint64{}
		}
		d.RoundTripUs[c[pair[1]].GetMemberId()] = 1000*ms + 700
	}
}

func (c cluster) tune(heartbeatMs uint32, members ...int) {
	for _, n := range members {
		c[n].Description.HeartbeatMs, c[n].Description.ElectionMs = heartbeatMs, 10*heartbeatMs
	}
}

func (c cluster) advice() (lines []string) {
	for _, f := range c.tooFar() {
		lines = append(lines, f.GetText()+". "+f.GetNextStep())
	}
	return lines
}

func TestAdviceForFarVoters(t *testing.T) {
	c := split()
	c.tune(100, n1, n2, n3)
	c.apart(n1, n2, 120)
	require.Empty(t, c.advice())
	c.apart(n1, n3, 300)
	require.Equal(t, []string{"The timeouts of n1, n3 are too short for a round trip of 300 ms. " +
		"Set --heartbeat-interval 300 --election-timeout 3000 on every voter, one at a time."}, c.advice())
	c.tune(300, n1, n2)
	require.Contains(t, c.advice()[0], "The timeouts of n3 are")
	c.tune(300, n3)
	require.Empty(t, c.advice())
	c.kill(n3)
	require.Empty(t, c.advice())
}

func TestAFarReplicaGetsAdviceOfItsOwn(t *testing.T) {
	c := split()
	c[n3].Role = statusv1.Role_ROLE_REPLICA
	c.tune(100, n1, n2, n3)
	c.apart(n2, n3, 130)
	require.Equal(t, []string{"The timeouts of n3 are too short for a round trip of 130 ms. " +
		"Set --heartbeat-interval 150 --election-timeout 1500 on n3."}, c.advice())
	c.tune(150, n3)
	require.Empty(t, c.advice())
}
