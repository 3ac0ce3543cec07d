package identity

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func stopAll(processes ...*process) {
	for _, p := range processes {
		p.stop()
	}
}

// startAlone starts a member while its peers are down, and waits until it runs without a leader.
func (c *cluster) startAlone(m *process) {
	c.t.Helper()
	c.launch(m)
	m.await(`"msg":"member unreachable"`) // it has passed the checks before a bootstrap
	m.answers("/health", http.StatusServiceUnavailable, "")
}

// refuses waits until the process exits with a configuration error that contains the text.
func (p *process) refuses(text string) {
	p.t.Helper()
	require.Equal(p.t, 1, p.run.ExitCode(p.t))
	require.Contains(p.t, p.run.Output(), text)
	require.NotContains(p.t, p.run.Output(), ready)
}

func TestAFounderWaitsForItsVolume(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := withValue(t, split)
		a, b, empty := c.members[0], c.members[1], c.members[2]
		stopAll(c.members...)
		volume := filepath.Join(t.TempDir(), "volume")
		require.NoError(t, os.Rename(empty.data, volume))
		c.startAlone(empty)
		c.launch(a)
		empty.refuses("has run before")

		// The first start has left a log, which must not pass for the member's data.
		for _, state := range []string{"new", "existing"} {
			empty.flags = []string{"--initial-cluster-state=" + state}
			c.launch(empty)
			empty.refuses("has run before")
		}
		require.NotContains(t, a.run.Output(), ready)

		require.NoError(t, os.RemoveAll(empty.data))
		require.NoError(t, os.Rename(volume, empty.data))
		c.start(empty)
		c.start(b)
		c.works()
	})
}

func TestAWipedFounderIsReplaced(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		others, wiped := slices.Clone(c.members[:2]), c.members[2]
		id := wiped.id()
		stopAll(c.members...)
		require.NoError(t, os.RemoveAll(wiped.data))
		c.startAlone(wiped)
		c.start(others...)
		wiped.refuses("--initial-cluster-state existing and an empty --data-dir")

		client := others[0].client()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, id)
			return err
		})
		c.launch(wiped)
		wiped.refuses("was removed: add it again")

		require.NoError(t, os.RemoveAll(wiped.data))
		c.members = others
		c.join(wiped)
		c.works()
	})
}

func TestAWipedFounderIsRefusedAfterAutoMembershipIsTurnedOn(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		a, b, wiped := c.members[0], c.members[1], c.members[2]
		stopAll(c.members...)
		require.NoError(t, os.RemoveAll(wiped.data))
		c.startAlone(wiped)
		c.launch(a)
		wiped.refuses("has run before")

		// The refused start has left a log with the old ID, so the directory no longer counts as empty.
		wiped.flags = []string{"--auto-membership"}
		c.launch(wiped)
		wiped.refuses("has run before")
		require.NotContains(t, a.run.Output(), ready)

		a.stop().flags, b.flags = wiped.flags, wiped.flags
		require.NoError(t, os.RemoveAll(wiped.data))
		c.start(c.members...)
		c.works()
	})
}

func TestAFounderThatHasNeverRunStartsLate(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a", "b", "c")
		a, b, late := c.members[0], c.members[1], c.members[2]
		c.start(a, b)
		stopAll(a, b)
		c.startAlone(late)
		c.startAlone(late.stop())
		c.start(a)
		serves(late)
		c.start(b)
		c.start(late.stop())
		c.works()
	})
}
