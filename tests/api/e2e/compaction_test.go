package e2e

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// Each run is shorter than the retention, and than the interval between two checks of either mode.
func TestAMemberThatRestartsOftenCompacts(t *testing.T) {
	const runs, runTime = 12, 50 * time.Second
	for mode, retention := range map[string]string{"periodic": "9m", "revision": "10"} {
		sim.Run(t, mode, func(t *testing.T) {
			flags := []string{"--auto-compaction-mode=" + mode, "--auto-compaction-retention=" + retention}
			c := framework.Standalone(t, framework.Options{Args: flags})
			client := c.Client(t)
			var revisions []int64
			for run := range runs {
				if run > 0 {
					c.Kill(t, "s1", syscall.SIGKILL)
					c.Start(t, "s1")
					client = c.Client(t)
				}
				written, err := client.Put(bounded(t), "key", "value")
				require.NoError(t, err)
				revisions = append(revisions, written.Header.GetRevision())
				time.Sleep(runTime) // simulated
			}
			_, err := client.Get(bounded(t), "key", clientv3.WithRev(revisions[0]-1))
			require.ErrorIs(t, err, rpctypes.ErrCompacted)
			_, err = client.Get(bounded(t), "key", clientv3.WithRev(revisions[2]))
			require.NoError(t, err, "the retention is kept")
		})
	}
}

// No run lasts until the first regular check, and the member is killed each time.
func TestAMemberThatRunsForSecondsCompacts(t *testing.T) {
	const runs, runTime = 20, 20 * time.Second
	for mode, retention := range map[string]string{"periodic": "5m", "revision": "15"} {
		sim.Run(t, mode, func(t *testing.T) {
			flags := []string{"--auto-compaction-mode=" + mode, "--auto-compaction-retention=" + retention}
			c := framework.Standalone(t, framework.Options{Args: flags})
			var revisions []int64
			for range runs {
				revisions = append(revisions, overwrite(t, c))
				time.Sleep(runTime) // simulated
				killAll(t, c, "s1")
				c.Start(t, "s1")
			}
			require.True(t, isCompacted(t, c, revisions[0]))
			require.False(t, isCompacted(t, c, revisions[5]), "the retention is kept")
		})
	}
}

// Whichever clock is wrong, a revision stays for the retention, and is compacted soon afterwards.
func TestAWrongClockDoesNotChangeTheRetention(t *testing.T) {
	const retention = 2 * time.Minute
	for _, tc := range []struct {
		name  string
		start func(testing.TB, framework.Options) *framework.Cluster
		// before is the error of the first leader's clock before a power failure. after is that of the next leader's.
		before, after time.Duration
	}{
		{name: "the only member returns ahead", start: framework.Standalone, after: 2 * time.Hour},
		{name: "the only member returns behind", start: framework.Standalone, after: -2 * time.Hour},
		{name: "the only member was behind", start: framework.Standalone, before: -2 * time.Hour},
		{name: "the only member was ahead", start: framework.Standalone, before: 2 * time.Hour},
		{name: "the new leader is ahead", start: framework.StandaloneCluster, after: 2 * time.Hour},
		{name: "the old leader was behind", start: framework.StandaloneCluster, before: -2 * time.Hour},
		{name: "the new leader of a split system is ahead", start: framework.Split, after: 2 * time.Hour},
	} {
		sim.Run(t, tc.name, func(t *testing.T) {
			c := tc.start(t, onMembers(fmt.Sprint("--auto-compaction-retention=", retention)))
			members := harness.Members(c)
			first, next := members[0], members[len(members)-1]
			// A clock is set while its member is down, so that no process sees it jump.
			powerFailure := func(leader string, skew time.Duration) {
				killAll(t, c, members...)
				world.Current().Machine(first).SetClock(0)
				world.Current().Machine(leader).SetClock(skew)
				for _, name := range members { // the leader wins the first election, so it sees no other clock
					c.Redefine(name, withFlag("--election-timeout=3000"))
				}
				c.Redefine(leader, withFlag("--election-timeout=1000"))
				c.StartAll(t, members...)
				harness.MoveLeader(t, c, leader)
			}

			powerFailure(first, tc.before)
			revision := overwrite(t, c)
			superseded := time.Now()
			overwrite(t, c)
			time.Sleep(10 * time.Second) // simulated
			powerFailure(next, tc.after)

			time.Sleep(time.Until(superseded.Add(retention - time.Second)))
			require.False(t, isCompacted(t, c, revision), "the history is shorter than the retention")
			time.Sleep(retention / 2)
			require.True(t, isCompacted(t, c, revision))
		})
	}
}

// onMembers returns the options that give flags to the members of any shape.
func onMembers(flags ...string) framework.Options {
	extra := map[string][]string{}
	for _, name := range []string{"s1", "s2", "s3", "n1", "n2", "n3"} {
		extra[name] = flags
	}
	return framework.Options{Extra: extra}
}

func withFlag(flag string) func(*runner.Process) {
	return func(p *runner.Process) { p.Args = append(slices.Clip(p.Args), flag) }
}

func killAll(t *testing.T, c *framework.Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		c.Kill(t, name, syscall.SIGKILL)
	}
}

// overwrite puts one key, once the cluster accepts writes, and returns the revision.
func overwrite(t *testing.T, c *framework.Cluster) (revision int64) {
	t.Helper()
	client := c.Client(t)
	harness.Await(t, func(ctx context.Context) error {
		written, err := client.Put(ctx, "key", "value")
		if err == nil {
			revision = written.Header.GetRevision()
		}
		return err
	})
	return revision
}

func isCompacted(t *testing.T, c *framework.Cluster, revision int64) bool {
	t.Helper()
	_, err := c.Client(t).Get(bounded(t), "key", clientv3.WithRev(revision))
	if err != nil {
		require.ErrorIs(t, err, rpctypes.ErrCompacted)
	}
	return err != nil
}
