package identity

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Whether the last member leads or follows, no successor can be elected and no leader can answer it.
func TestTheLastMemberStopsAtOnce(t *testing.T) {
	t.Parallel()
	for leader := range 3 {
		sim.Run(t, fmt.Sprint("led by member ", leader), func(t *testing.T) {
			c := newCluster(t, false, "prod", "a", "b", "c").startAll()
			c.lead(c.members[leader])
			stopAll(c.members[:2]...)
			began := time.Now()
			require.Zero(t, c.members[2].run.Stop(t))
			require.Less(t, time.Since(began), 200*time.Millisecond)
		})
	}
}
