package reachability

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	// barriersFailMax is the longest that read barriers can fail without ending watches: 4 T and one check.
	barriersFailMax = 4250 * time.Millisecond
	// idleHubMax and busyHubMax are how long a proxy that has regained the nodes needs to give up on a stale hub. An
	// idle hub shows its lag in its next message, within 1 s. A busy one reports it after 2.5 T. The proxy's periodic
	// tasks add up to 250 ms each: the barrier, the check of the hubs and that of the condition.
	idleHubMax = 1750 * time.Millisecond
	busyHubMax = 3250 * time.Millisecond
)

// A proxy has one timeout for its read barriers and another for its hubs. If one fault follows the other, a watch that
// requires a leader must not wait for both. It continues or ends within 5 T, unless the proxy regains the nodes so late
// that it cannot judge its hub by then. That takes up to about 7 T in all.
func TestTwoFaultsDoNotAddTheirTimeouts(t *testing.T) {
	t.Parallel()
	loseNodes := func(r *rig) { r.cut(relay.Held, "proxy1", r.leader, r.follower, r.other) }
	staleHubs := func(r *rig) {
		r.staleHub("hub1")
		r.staleHub("hub2")
	}
	returnOfNodes := func(r *rig) { r.cut(relay.Passed, "proxy1", r.leader, r.other) }
	for _, c := range []struct {
		name        string
		start       func(testing.TB, framework.Options) *framework.Cluster
		first, then func(r *rig)
		// judging is idleHubMax or busyHubMax if the proxy loses the nodes in the first step, and regains them.
		judging time.Duration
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
			name: "the nodes return without the hubs", start: framework.Split, judging: idleHubMax,
			first: func(r *rig) {
				loseNodes(r)
				staleHubs(r)
			},
			then: returnOfNodes,
		},
		{
			name: "the nodes return while a stale hub is busy", start: framework.Split, judging: busyHubMax,
			first: func(r *rig) {
				r.cut(relay.Refused, "proxy1", "hub2")
				r.keepHubBusy()
				loseNodes(r)
				staleHubs(r)
			},
			then: returnOfNodes,
		},
		{
			name: "a member regains only a follower", start: framework.StandaloneCluster, judging: idleHubMax,
			first: func(r *rig) { r.cut(relay.Held, r.follower, r.leader, r.other) },
			then:  func(r *rig) { r.cut(relay.Passed, r.follower, r.other) },
		},
		{
			name: "a barrier from before the write is answered late", start: framework.Split, judging: idleHubMax,
			first: func(r *rig) {
				staleHubs(r)
				r.drop(r.leader, "proxy1")
				r.drop(r.other, "proxy1")
				time.Sleep(700 * time.Millisecond) // simulated; the proxy sends a barrier every 500 ms
			},
			then: returnOfNodes,
		},
	} {
		delaysMs := []time.Duration{0, 1000, 2000, 3000, 4000}
		if c.judging > 0 { // on both sides of the barriers' timeout
			delaysMs = append(delaysMs, 3400, 3700, 4300)
		}
		for _, ms := range delaysMs {
			delay := ms * time.Millisecond
			sim.Run(t, fmt.Sprint(c.name, " after ", delay), func(t *testing.T) {
				r := startRig(t, c.start)
				writer := r.ClientAt(t, r.ClientURL(r.writer))
				strict := r.outcomes(clientv3.WithRequireLeader(t.Context()), t, r.put(t, writer, "before"))
				require.Equal(t, "before", nextBy(time.Now().Add(timeout), strict))

				began := time.Now()
				c.first(r)
				r.put(t, writer, "during")
				written, limit := time.Now(), staleMax
				if c.judging > 0 && written.Sub(began)+delay <= barriersFailMax {
					limit = max(limit, delay+c.judging)
				}
				defer time.AfterFunc(delay, func() { c.then(r) }).Stop()
				outcome := nextBy(written.Add(timeout), strict)
				require.Contains(t, []string{"during", rpctypes.ErrNoLeader.Error()}, outcome)
				t.Log(outcome, "after", time.Since(written))
				require.LessOrEqual(t, time.Since(written), limit)
			})
		}
	}
}

// keepHubBusy resumes watches at the watched process until the test ends, so that each message of its hub has events.
func (r *rig) keepHubBusy() {
	client, ctx := r.ClientAt(r.t, r.ClientURL(r.watched)), r.t.Context()
	require.Len(r.t, (<-client.Watch(bounded(r.t), "k", clientv3.WithRev(1))).Events, 1)
	go func() {
		for ctx.Err() == nil {
			client.Watch(ctx, "k", clientv3.WithRev(1))
			time.Sleep(poll)
		}
	}()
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
