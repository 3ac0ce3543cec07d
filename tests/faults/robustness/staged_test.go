package robustness

import (
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestChecksOfLeasesAndPermissionsFire shows that the probes report each violation at every endpoint. The cluster is
// correct, so the test stages them: it changes leases and permissions without the monitor's knowledge.
func TestChecksOfLeasesAndPermissionsFire(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		x := startTrial(t, "standalone", config{}.with(t, "plain,distance=regional,auth=on").in(true), seed(t))
		ctx, must := t.Context(), func(_ any, err error) { require.NoError(t, err) }

		x.requireViolations(t, "the key of a live lease goes", func() {
			lease, err := x.client.Grant(ctx, 60)
			require.NoError(t, err)
			must(x.client.Put(ctx, "probe/staged", "", clientv3.WithLease(lease.ID)))
			must(x.client.Delete(ctx, "probe/staged"))
		}, "finds a lease that has ended", "renews a lease that has ended")

		x.requireViolations(t, "renewed leases end", func() {
			var kept []*keptLease
			x.monitor.locked(func() {
				for _, p := range x.monitor.probes {
					kept = append(kept, p.kept()[0])
				}
			})
			for _, l := range kept {
				must(x.client.Revoke(ctx, clientv3.LeaseID(l.ID)))
			}
		}, "lost a renewed lease")

		x.requireViolations(t, "the guest may read every key", func() {
			must(x.client.RoleGrantPermission(ctx, guest, "\x00", "\x00", clientv3.PermissionType(clientv3.PermRead)))
		}, "honors a lost permission",
			`reveals a key to the read of user "guest"`, `reveals a key to the watch of user "guest"`)

		x.requireViolations(t, "watches outlast the enabling of auth", func() {
			x.monitor.locked(func() { x.monitor.authSince = x.monitor.now })
		}, `keeps serving a watch of user "guest" from before auth was enabled`)

		x.requireViolations(t, "no watch loses its permission any more", func() {
			x.monitor.awaitCrossChecks(x.monitor.time())
		}, "has not been checked with a "+string(watchOfRevoked))
	})
}

// requireViolations calls stage, and waits until each text has been reported for every member.
func (x *trial) requireViolations(t *testing.T, name string, stage func(), texts ...string) {
	t.Helper()
	x.reporting.Lock()
	x.current, x.reported, x.staged = name, map[string]bool{}, true
	x.reporting.Unlock()
	stage()
	deadline := x.monitor.time() + serviceBound
	var missing []string
	x.monitor.await(func() bool {
		x.reporting.Lock()
		defer x.reporting.Unlock()
		missing = nil
		for _, member := range x.members() {
			for _, text := range texts {
				if summary := member + " " + text; !x.reported[summary] {
					missing = append(missing, summary)
				}
			}
		}
		return len(missing) == 0 || x.monitor.now >= deadline
	})
	require.Empty(t, missing, "not reported when %s", name)
}
