package identity

import (
	"context"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// restoreAlone gives a stopped member the data of another stopped one, as a cluster of its own.
func (p *process) restoreAlone(from *process) {
	p.t.Helper()
	p.data = filepath.Join(p.t.TempDir(), "restored")
	output, code := harness.Holdfast(p.t, "snapshot", "restore", filepath.Join(from.data, "member", "snap", "db"), "--skip-hash-check",
		"--data-dir", p.data, "--name", p.name, "--initial-advertise-peer-urls", p.peerURL(), "--initial-cluster", p.name+"="+p.peerURL())
	require.Zero(p.t, code, output)
}

// grown returns a stopped cluster that grew from one member to three. The third member lists the second in its
// --initial-cluster, but the second does not list the third.
func grown(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, false, "prod", "a").startAll()
	first, second := c.members[0], c.newMember("b")
	second.flags = []string{"--initial-cluster=a=" + first.peerURL() + ",b=" + second.peerURL()}
	c.join(second)
	c.join(c.newMember("c"))
	stopAll(c.members...)
	return c
}

func TestTwoClustersFromOneGenerationAreAFork(t *testing.T) {
	t.Parallel()
	for _, how := range [][2]string{{"restored", "restored"}, {"restored", "forced"}, {"forced", "restored"}, {"forced", "forced"}} {
		sim.Run(t, how[0]+" and "+how[1], func(t *testing.T) {
			c := grown(t)
			for i, m := range c.members[1:] {
				if how[i] == "restored" {
					m.restoreAlone(c.members[0])
					continue
				}
				m.flags = append(m.flags, "--force-new-cluster")
				c.start(m)
				m.stop().flags = m.flags[:len(m.flags)-1]
			}
			listed, listing := c.members[1], c.members[2]
			c.start(listed)
			c.launch(listing)
			listing.await("two generations run on the listed peers")
			listing.answers("/health", http.StatusServiceUnavailable, "belongs to another generation")
			_, reason := listing.get("/health")
			require.NotContains(t, reason, "has had no leader")
			staysHealthy(t, listed)
		})
	}
}

func TestClustersRestoredFromDifferentOnesAreUnrelated(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, other := grown(t), newCluster(t, false, "other", "x").startAll()
		listed, listing := c.members[1], c.members[2]
		listed.restoreAlone(other.members[0].stop())
		listing.restoreAlone(c.members[0])
		c.start(listed, listing)
		listing.await("an unrelated cluster")
		staysHealthy(t, listed, listing)
	})
}

// The running cluster has only the stale flag in common with the copy, which may be a test system.
func TestACopyRestoredAtARetiredAddressIsUnrelated(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a").startAll()
		old, moved := c.members[0], c.newMember("b")
		c.join(moved)
		c.lead(moved)
		id, client := old.id(), moved.client()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, id)
			return err
		})
		old.run.ExitCode(t)
		staging := newCluster(t, false, "staging", "a")
		staging.members[0].restoreAlone(moved.stop())
		c.start(moved) // its --initial-cluster still names the old member
		staging.startAll()
		staysHealthy(t, moved, staging.members[0])
		moved.await("an unrelated cluster")
	})
}
