package kubeadm

import (
	"testing"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

// Each scenario has one cluster, and each step starts from what the earlier ones left.
func TestKubeadm(t *testing.T) {
	t.Run("new", func(t *testing.T) {
		c := startCluster(t, realnode.Config{Cluster: imageConfig(t)})
		c.startPods(t)
		c.step(t, "status", c.awaitOK)
		c.step(t, "restore", c.restore)
		c.step(t, "join", c.growToThree)
		t.Run("kill-leader", c.killLeader)
	})
	t.Run("one", func(t *testing.T) {
		c := startCluster(t, realnode.Config{})
		c.startPods(t)
		c.fill(t)
		c.step(t, "move", c.move)
		c.step(t, "unrecorded", c.upgradeWithoutRecord)
		c.step(t, "upgrade", c.upgrade)
		c.step(t, "plain-restore", c.restoreWithoutFlags)
		c.step(t, "back", c.goBack)
	})
	t.Run("three", func(t *testing.T) {
		c := startCluster(t, realnode.Config{})
		c.growToThree(t)
		c.startPods(t)
		c.fill(t)
		c.step(t, "move", c.move)
		c.step(t, "upgrade", c.upgrade)
		c.step(t, "back", c.goBack)
	})
}

// step runs a subtest that must neither restart a pod nor change the data of fill.
// A fatal error ends the scenario.
func (c *cluster) step(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	aborted := false
	t.Run(name, func(t *testing.T) {
		aborted = true
		before := c.fingerprint(t)
		run(t)
		c.checkNewPodRuns(t)
		if after := c.fingerprint(t); after != before {
			t.Fatalf("the pods and the data changed from\n%s\nto\n%s", before, after)
		}
		aborted = false
	})
	if aborted {
		t.FailNow()
	}
}
