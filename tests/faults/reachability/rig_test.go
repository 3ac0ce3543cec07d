package reachability

import (
	"os"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const (
	// timeout limits every wait that is not under test.
	timeout = 10 * time.Second
	poll    = 100 * time.Millisecond
)

var bounded = testctx.Factory(timeout)

// rig is a cluster whose links can be cut.
type rig struct {
	*framework.Cluster
	t                       *testing.T
	network                 *relay.Network
	leader, follower, other string
	// watched is the process whose clients watch, and writer the one whose clients write.
	watched, writer string
	killed          []string
	token           string // of root, once auth is enabled
}

func startRig(t *testing.T, start func(testing.TB, framework.Options) *framework.Cluster) *rig {
	t.Helper()
	return startRigWith(t, func(tb testing.TB, _ *relay.Network, options framework.Options) *framework.Cluster {
		tb.Helper()
		return start(tb, options)
	})
}

func startRigWith(t *testing.T, start func(testing.TB, *relay.Network, framework.Options) *framework.Cluster) *rig {
	t.Helper()
	options, network := harness.Relayed(t)
	r := &rig{Cluster: start(t, network, options), t: t, network: network}
	t.Cleanup(r.network.Heal) // the processes stop faster without faults
	if len(r.Processes()) > 1 {
		r.assignRoles()
	}
	return r
}

func (r *rig) assignRoles() {
	leader, followers := harness.Leader(r.t, r.Cluster)
	r.leader, r.follower, r.other = leader, followers[0], followers[1]
	r.watched, r.writer = r.follower, r.other
	if r.Name == "split" {
		r.watched, r.writer = "proxy1", "proxy2"
	}
}

// block acts like a firewall in front of a peer port. The process can still dial out.
func (r *rig) block(mode relay.Mode, name string) {
	r.network.Inject(relay.Fault{To: name, Mode: mode})
}

// drop drops the packets of one direction.
func (r *rig) drop(from, to string) { r.network.Set(relay.Held, relay.Link{From: from, To: to}) }

// cut cuts all connections between the named process and the others.
func (r *rig) cut(mode relay.Mode, name string, others ...string) {
	for _, other := range others {
		r.network.Set(mode, relay.Link{From: name, To: other}, relay.Link{From: other, To: name})
	}
}

// staleHub leaves a hub with only a follower that is cut off from the other nodes.
func (r *rig) staleHub(name string) {
	r.cut(relay.Held, r.follower, r.leader, r.other)
	r.cut(relay.Held, name, "nats", r.leader, r.other)
}
