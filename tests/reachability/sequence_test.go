package reachability

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/relay"
)

// A proxy has one timeout for its read barriers and another for its hubs. If one fault follows the other, a watch that
// requires a leader must not wait for both.
func TestTwoFaultsDoNotAddTheirTimeouts(t *testing.T) {
	t.Parallel()
	loseNodes := func(r *rig) { r.cut(relay.Held, "proxy1", r.leader, r.follower, r.other) }
	staleHubs := func(r *rig) {
		r.staleHub("hub1")
		r.staleHub("hub2")
	}
	delays := []time.Duration{time.Second, 2 * time.Second, 2700 * time.Millisecond, 3400 * time.Millisecond}
	for _, c := range []struct {
		name        string
		start       func(testing.TB, framework.Options) *framework.Cluster
		first, then func(r *rig)
	}{
		{
			name: "the hubs go and then the nodes", start: framework.Split,
			first: func(r *rig) { r.cut(relay.Refused, "proxy1", "hub1", "hub2") },
			then:  loseNodes,
		},
		{
			name: "the hubs lag and then the nodes go", start: framework.Split,
			first: staleHubs, then: loseNodes,
		},
		{
			name: "the nodes return without the hubs", start: framework.Split,
			first: func(r *rig) {
				loseNodes(r)
				staleHubs(r)
			},
			then: func(r *rig) { r.cut(relay.Passed, "proxy1", r.leader, r.other) },
		},
		{
			name: "a member regains only a follower", start: framework.StandaloneCluster,
			first: func(r *rig) { r.cut(relay.Held, r.follower, r.leader, r.other) },
			then:  func(r *rig) { r.cut(relay.Passed, r.follower, r.other) },
		},
		{
			name: "a barrier from before the write is answered late", start: framework.Split,
			first: func(r *rig) {
				staleHubs(r)
				r.drop(r.leader, "proxy1")
				r.drop(r.other, "proxy1")
				time.Sleep(700 * time.Millisecond) // simulated; the proxy sends a barrier every 500 ms
			},
			then: func(r *rig) { r.cut(relay.Passed, "proxy1", r.leader, r.other) },
		},
	} {
		for _, delay := range delays {
			sim.Run(t, fmt.Sprint(c.name, " after ", delay), func(t *testing.T) {
				r := startRig(t, c.start)
				writer := r.ClientAt(t, r.ClientURL(r.writer))
				strict := r.outcomes(clientv3.WithRequireLeader(t.Context()), t, r.put(t, writer, "before"))
				require.Equal(t, "before", nextBy(time.Now().Add(timeout), strict))

				c.first(r)
				r.put(t, writer, "during")
				written := time.Now()
				time.Sleep(delay) // simulated; the time between the two faults is the input
				c.then(r)
				outcome := nextBy(written.Add(timeout), strict)
				require.Contains(t, []string{"during", rpctypes.ErrNoLeader.Error()}, outcome)
				t.Log(outcome, "after", time.Since(written))
				require.LessOrEqual(t, time.Since(written), staleMax)
			})
		}
	}
}

// A read barrier that returns just before its timeout leaves the hubs little time. That must not end a watch whose
// event is still in transit.
func TestALateBarrierWaitsForAnEventInTransit(t *testing.T) {
	t.Parallel()
	// The result depends on when the fault begins, relative to the barriers and the hub's idle messages.
	for phase := time.Duration(0); phase < time.Second; phase += 125 * time.Millisecond {
		sim.Run(t, phase.String(), func(t *testing.T) {
			r := startRig(t, framework.Split)
			writer := r.ClientAt(t, r.ClientURL(r.writer))
			strict := r.outcomes(clientv3.WithRequireLeader(t.Context()), t, r.put(t, writer, "before"))
			require.Equal(t, "before", nextBy(time.Now().Add(timeout), strict))
			r.cut(relay.Refused, "proxy1", "hub2")
			r.network.Inject(relay.Fault{From: "proxy1", To: "hub1", BytesPerSecond: 500_000})
			r.put(t, writer, "from hub1")
			require.Equal(t, "from hub1", nextBy(time.Now().Add(timeout), strict))

			time.Sleep(phase) // simulated; both durations are the input
			r.cut(relay.Held, "proxy1", r.leader, r.follower, r.other)
			time.Sleep(3400 * time.Millisecond)
			r.put(t, writer, strings.Repeat("x", 700_000))
			r.cut(relay.Passed, "proxy1", r.leader, r.follower, r.other)
			require.Regexp(t, "^x+$", nextBy(time.Now().Add(timeout), strict))
		})
	}
}
