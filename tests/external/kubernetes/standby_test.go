package kubernetes

import (
	"slices"
	"syscall"
	"testing"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestForcedPromotion moves a running API server to a standby that lacks writes which the informers have seen.
// The API server cannot connect meanwhile, so only the raised revision can make it list again.
func TestForcedPromotion(t *testing.T) {
	onBothShapes(t, func(t *testing.T, start starter) {
		primary := startStore(t, framework.StandaloneCluster, framework.Options{})
		standby := startStore(t, start, framework.Options{Credentials: primary.Credentials})
		front := startBalancer(t, primary)
		s := startSystem(t, primary, front.endpoints)
		sides := slices.Concat(sideFlags(t, "--from", primary), sideFlags(t, "--to", standby))
		run := framework.StartProcess(t, runner.Process{
			Name: "standby", Path: framework.Program(t, "holdfast"),
			Args: append([]string{"standby", "run", "--temp-dir", t.TempDir()}, sides...),
		})
		w := s.startWorkload(t)
		awaitFollowing(t, sides)
		s.awaitProgress(t, "while the standby follows")
		run.Kill(t, "standby", syscall.SIGKILL)
		s.awaitProgress(t, "after the last copied change")
		w.stop()
		before := s.settle(t)

		front.refuseDuring(func() {
			for _, name := range primary.members() {
				primary.Kill(t, name, syscall.SIGKILL)
			}
			holdfast(t, append([]string{"standby", "promote", "--force", "--yes"}, sides...)...)
			front.moveTo(t, standby)
		})
		s.store = standby
		s.requireListedAgain(t, before)
		s.requireUninterrupted(t, func() {})
	})
}
