package outlier_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
)

func TestQuorumSync(t *testing.T) {
	const slow = 3 * time.Second
	stopped, faulty := condition{stopped: true}, condition{faulty: true}
	unheard := func(c condition) condition {
		c.cutFromFirst = true
		return c
	}
	// want is what member 1 finds for a quorum without faulty voters around member 2.
	for name, c := range map[string]struct {
		members []condition
		want    time.Duration
	}{
		"a slow member is not needed":     {[]condition{{sync: slow}, {}, {}}, 0},
		"a dead member is not faster":     {[]condition{{sync: slow}, {}, stopped}, slow},
		"the voter itself is needed":      {[]condition{{}, {sync: slow}, {}}, slow},
		"the voter is not heard":          {[]condition{{}, unheard(condition{}), {}}, outlier.NoQuorum},
		"too few are left":                {[]condition{{}, {}, stopped, stopped, faulty}, outlier.NoQuorum},
		"only the voter hears a fast one": {[]condition{{sync: slow}, {}, unheard(condition{})}, 0},
		"only the voter hears a slow one": {[]condition{faulty, {}, unheard(condition{sync: slow})}, slow},
		"only the voter hears a full one": {[]condition{faulty, {}, unheard(faulty)}, outlier.NoQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(uint64(len(c.members)))
			for i, m := range cluster.members {
				m.condition = c.members[i]
			}
			cluster.run(10 * time.Second)
			first := cluster.members[0]
			got := first.detector.QuorumSync(cluster.clock(first), 2, func(_ uint64, faulty bool) bool { return !faulty })
			require.InDelta(t, c.want, got, float64(2*step))
		})
	}
}
