package kubernetes

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestRestore restores a snapshot behind a running API server. The informers must drop the lost
// writes without the help of a new one, and then get every change again.
func TestRestore(t *testing.T) {
	onBothShapes(t, func(t *testing.T, start starter) {
		cluster := startStore(t, start, framework.Options{})
		s := startSystem(t, cluster, cluster.Endpoints())
		snapshot, before := s.saveAndWrite(t)
		cluster.restore(t, snapshot)
		s.requireListedAgain(t, before)
		s.requireUninterrupted(t, func() {})
	})
}

// TestRestoreNeedsTheBump is the control of TestRestore. A watch that ends with "no leader" during a
// restore also makes a cache list again, so here the API server cannot connect until the restore is
// over.
func TestRestoreNeedsTheBump(t *testing.T) {
	requireKubernetes(t)
	t.Parallel()
	cluster := startStore(t, framework.StandaloneCluster, framework.Options{})
	front := startBalancer(t, cluster)
	s := startSystem(t, cluster, front.endpoints)

	snapshot, before := s.saveAndWrite(t)
	front.refuseDuring(func() { cluster.restore(t, snapshot) })
	s.requireListedAgain(t, before)

	snapshot, before = s.saveAndWrite(t)
	front.refuseDuring(func() { cluster.restore(t, snapshot, "--bump-revision=0") })
	w := s.startWorkload(t)
	s.awaitProgressAfter(t, highestVersion(before), "after the restore")
	w.stop()
	for i, old := range before {
		stored, _ := cluster.read(t, i.resource)
		after := i.report(t)
		assert.Equal(t, old.Lists, after.Lists, "%s listed again", i.name)
		assert.Subset(t, after.cached(), old.cached(), "%s dropped the lost writes", i.name)
		assert.NotSubset(t, stored, old.cached(), "the restore lost no write of %s", i.resource)
	}
}

func highestVersion(reports map[*informer]report) (highest int64) {
	for _, r := range reports {
		highest = max(highest, r.ResourceVersion)
	}
	return highest
}

// saveAndWrite saves a snapshot under load. It returns the file, and the reports of the informers once
// they have seen later writes.
func (s *system) saveAndWrite(t *testing.T) (snapshot string, reports map[*informer]report) {
	t.Helper()
	snapshot = filepath.Join(t.TempDir(), "saved.db")
	w := s.startWorkload(t)
	s.awaitProgress(t, "before the snapshot")
	holdfast(t, append([]string{"ctl", "snapshot", "save", snapshot, "--endpoints", s.store.Endpoints()[0]}, s.store.TLSFlags(t, "operator")...)...)
	s.awaitProgress(t, "after the snapshot")
	w.stop()
	return snapshot, s.settle(t)
}

// requireListedAgain checks that the informers replace their caches with the restored objects.
func (s *system) requireListedAgain(t *testing.T, before map[*informer]report) {
	t.Helper()
	for i, after := range s.awaitConvergence(t) {
		require.NotEqual(t, before[i].cached(), after.cached(), "the restore lost no write of %s", i.resource)
		require.Greater(t, after.Lists, before[i].Lists, "%s did not list again", i.name)
	}
}

// restore replaces the members by the steps of docs/recovery.md. Like a supervisor, it restarts the
// other services once they have exited.
func (s *store) restore(t *testing.T, snapshot string, flags ...string) {
	t.Helper()
	var initial []string
	for _, name := range s.members() {
		s.Kill(t, name, syscall.SIGKILL)
		initial = append(initial, name+"="+s.PeerURL(name))
	}
	data := t.TempDir()
	for _, name := range s.members() {
		values := []string{
			"--data-dir", filepath.Join(data, name), "--name", name, "--initial-advertise-peer-urls", s.PeerURL(name),
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-token", "restored-" + filepath.Base(data),
		}
		holdfast(t, slices.Concat([]string{"snapshot", "restore", snapshot}, values, flags)...)
		s.Redefine(name, func(p *runner.Process) { p.Args = slices.Concat(p.Args, values) }) // the last value counts
	}
	s.StartAll(t, s.members()...)
	for _, name := range s.services() {
		require.Equal(t, 1, s.ExitCode(t, name), "the exit code of %s", name)
	}
	s.StartAll(t, s.services()...)
}
