package identity

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
