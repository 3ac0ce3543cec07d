package robustness

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// TestRollingUpgrade replaces the programs of the latest release one at a time, in the documented order,
// and then rolls them back in reverse. Each shape runs with mutual TLS and authentication. The history check
// finds any lost write, watch event or lease.
func TestRollingUpgrade(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	for _, kind := range []string{"standalone", "split"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			system := startWith(t, kind, framework.Options{Build: framework.Released, TLS: true})
			withClientsOf(t, system, kind, func(r *run, _ *rand.Rand) {
				r.progress(t, "before the upgrade")
				order := r.upgradeOrder(t)
				for _, name := range order {
					r.replace(t, name, framework.Program)
				}
				for _, name := range slices.Backward(order) {
					r.replace(t, name, framework.Released)
				}
			})
		})
	}
}

// upgradeOrder returns the processes in the documented order of an upgrade.
func (s *system) upgradeOrder(t *testing.T) []string {
	t.Helper()
	leader := s.leader(t).name
	order := append(except(s.names(), leader), leader)
	services := except(s.services, "nats")
	if s.Credentials != nil {
		return append(order, services...)
	}
	slices.Reverse(services) // the upgrade adds the cluster secret, so the callers come first
	return append(services, order...)
}

// replace restarts one process with another build, and waits until clients make progress again.
func (r *run) replace(t *testing.T, name string, build func(testing.TB, string) string) {
	t.Helper()
	r.restart(t, name, func() { r.UseBuild(t, name, build) })
}

// restart is like replace, with a function that changes the build.
func (r *run) restart(t *testing.T, name string, change func()) {
	t.Helper()
	r.during(func() {
		require.Contains(t, r.Running(), name)
		r.stop(t, syscall.SIGTERM, name)
		change()
		r.Start(t, name)
	})
	r.progress(t, "after replacing "+name)
}
