package outlier_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
)

func TestDistancesAreSentOnlyToAVoterThatMayLackThem(t *testing.T) {
	c := newCluster(3)
	first, second := c.members[0], c.members[1]
	distancesSent := func() (reports int) {
		before := second.distancesReceived
		c.run(3 * time.Second)
		return second.distancesReceived - before
	}
	for _, m := range c.members {
		m.writes = time.Hour
	}
	c.members[2].distance = 4 * time.Millisecond
	c.run(10 * time.Second)
	require.True(t, first.detector.Resting())
	require.Zero(t, distancesSent())
	far := first.detector.RoundTrip(1, 3)
	require.Equal(t, far, second.detector.RoundTrip(1, 3))

	c.members[2].distance = 0
	require.Positive(t, distancesSent())
	require.True(t, first.detector.Resting())
	near := first.detector.RoundTrip(1, 3)
	require.Less(t, near, far)
	require.Equal(t, near, second.detector.RoundTrip(1, 3))

	second.detector = outlier.New(second.id, heartbeat) // a restart
	second.detector.SetVoters([]uint64{1, 2, 3})
	c.run(10 * time.Second)
	require.Zero(t, distancesSent())
	require.Equal(t, near, second.detector.RoundTrip(1, 3))
}
