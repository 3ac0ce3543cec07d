package identity

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestTheInitialCheckDoesNotWaitForSilentMembers(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := withValue(t, split, "--feature-gates=InitialCorruptCheck=true")
		restart := func(members ...*process) {
			stopAll(members...)
			began := time.Now()
			c.launch(members...)
			for _, m := range members {
				m.await("initial corruption check found no difference")
			}
			require.Less(t, time.Since(began), 3*time.Second)
		}
		restart(c.members...) // their peer ports are bound, and not served yet
		c.works()

		require.NoError(t, c.members[2].run.Signal(syscall.SIGSTOP))
		restart(c.members[1])
		require.Regexp(t, `found no difference.*compared\W+1\W+members\W+2`, c.members[1].run.Output())
		require.NoError(t, c.members[2].run.Signal(syscall.SIGCONT))
	})
}

// The replica lacks the last write, and its read index can come only from the member that is running the check.
func TestTheInitialCheckDoesNotWaitForItsOwnLeadership(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a").startAll("--auto-membership", "--feature-gates=InitialCorruptCheck=true")
		voter, replica := c.members[0], c.newMember("r")
		replica.flags = []string{"--auto-membership", "--replica"}
		c.start(replica)
		world.Current().Machine("r").SetSyncTime(time.Minute)
		client := voter.client()
		for range 2 {
			_, err := client.Put(t.Context(), "key", "value")
			require.NoError(t, err)
		}
		voter.stop()
		began := time.Now()
		c.launch(voter)
		voter.await("initial corruption check found no difference")
		require.Less(t, time.Since(began), 3*time.Second)
		world.Current().Machine("r").SetSyncTime(time.Millisecond)
	})
}
