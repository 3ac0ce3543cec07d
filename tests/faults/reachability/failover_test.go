package reachability

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

// briefly limits a call that is expected to succeed at once or not at all.
var briefly = testctx.Factory(200 * time.Millisecond)

// renewAll renews the leases concurrently, and returns how long the slowest took.
func (r *rig) renewAll(client *clientv3.Client, ids []clientv3.LeaseID) time.Duration {
	began := time.Now()
	var renewing sync.WaitGroup
	for _, id := range ids {
		renewing.Go(func() {
			_, err := client.KeepAliveOnce(bounded(r.t), id)
			assert.NoError(r.t, err)
		})
	}
	renewing.Wait()
	return time.Since(began)
}

// After a process is killed, keepalives resume before etcd could have elected a leader.
func TestKeepAlivesResumeSoonAfterAKill(t *testing.T) {
	t.Parallel()
	const electionTimeout = time.Second
	for _, test := range []struct {
		name    string
		start   func(testing.TB, framework.Options) *framework.Cluster
		victims func(*rig) []string
	}{
		{"leader", framework.StandaloneCluster, func(r *rig) []string { return []string{r.leader} }},
		{"follower", framework.StandaloneCluster, func(r *rig) []string { return []string{r.follower} }},
		{"split: leader", framework.Split, func(r *rig) []string { return []string{r.leader} }},
		{"split: owner", framework.Split, func(*rig) []string { return []string{"lease1"} }},
		{"split: both", framework.Split, func(r *rig) []string { return []string{r.leader, "lease1"} }},
	} {
		sim.Run(t, test.name, func(t *testing.T) {
			r := startRig(t, test.start)
			client := r.ClientAt(t, r.ClientURL(r.writer))
			ids := r.grantMany(client, time.Minute)
			r.renewAll(client, ids)
			killed := time.Now()
			for _, name := range test.victims(r) {
				r.Kill(t, name, syscall.SIGKILL)
			}
			var longest time.Duration
			for ; time.Since(killed) < 4*time.Second; time.Sleep(20 * time.Millisecond) {
				longest = max(longest, r.renewAll(client, ids))
			}
			t.Logf("the longest pause was %v", longest)
			require.Less(t, longest, electionTimeout)
		})
	}
}

// A leader that only seems dead goes on acknowledging keepalives after its leases have moved. Each of them
// still holds for a whole TTL.
func TestKeepAlivesOfAnOwnerThatSeemsDeadHold(t *testing.T) {
	t.Parallel()
	const ttl = 3 * time.Second
	for name, mode := range map[string]relay.Mode{"refused": relay.Refused, "dropped": relay.Held} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, framework.StandaloneCluster)
			holder, observer := r.ClientAt(t, r.ClientURL(r.leader)), r.ClientAt(t, r.ClientURL(r.other))
			time.Sleep(2 * ttl) // the instances have settled after their joins
			granted, err := holder.Grant(bounded(t), int64(ttl.Seconds()))
			require.NoError(t, err)
			_, err = holder.Put(bounded(t), "lock", "", clientv3.WithLease(granted.ID))
			require.NoError(t, err)
			deleted := observer.Watch(t.Context(), "lock", clientv3.WithFilterPut(), clientv3.WithRev(1))
			epoch := r.epoch(r.other)

			r.cut(mode, r.leader, r.follower, r.other)
			var acknowledged time.Time // when the last acknowledged keepalive was sent
			moved := false
			for ; ; time.Sleep(20 * time.Millisecond) {
				sent, movedBefore := time.Now(), r.epoch(r.other) > epoch
				if _, err := holder.KeepAliveOnce(briefly(t), granted.ID); err != nil {
					break
				}
				acknowledged, moved = sent, movedBefore
			}
			require.NotZero(t, acknowledged)
			require.Equal(t, mode == relay.Refused, moved, "whether the former owner acknowledged after the move")

			select {
			case response := <-deleted:
				require.Len(t, response.Events, 1)
				require.GreaterOrEqual(t, time.Since(acknowledged), ttl)
			case <-bounded(t).Done():
				t.Fatal("the lease has not expired")
			}
		})
	}
}
