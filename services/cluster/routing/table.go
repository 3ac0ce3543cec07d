package routing

import (
	"slices"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Table is an immutable view of the cluster.
type Table struct {
	// ClusterID is 0 until a node has responded.
	ClusterID uint64
	// Leader is 0 if no leader is known for the highest term, and LeaderlessSince is then when that began.
	Leader, Term    uint64
	LeaderlessSince time.Time
	// LastLeader is the member that has led until then.
	LastLeader uint64
	// LeaderBusy is set while the leader has no spare CPU.
	LeaderBusy bool
	// LeaderStalled is set while the leader reports that it cannot commit.
	LeaderStalled bool
	// OwnLeaderless is set while the node in the proxy's process knows no leader.
	OwnLeaderless bool
	// Timing has the longest of the proxy's own settings and those that the nodes report.
	Timing timing.Model
	// Own is the endpoint of the node in the proxy's process. It is empty if the proxy runs as a
	// separate process.
	Own string
	// Zone is the proxy's zone, or empty.
	Zone string
	// Nodes lists the members as configured, then by member ID.
	Nodes []Node
	// Unlisted has the other addresses at which a node may run, such as the configured ones before any node has
	// reported. Only Endpoint and Up are set.
	Unlisted []Node
	// Hubs lists the watch-hubs that accept watches, sorted by name.
	Hubs []Hub
	// LeaseMembership is the lease-service membership with the highest epoch, or nil if none is known yet.
	LeaseMembership *feedv1.View
	// AuthVersion is the highest auth version that the proxy has seen.
	AuthVersion api.AuthVersion
	// Fenced is set if a member, which may lag, reports the fence of a migration or a promotion.
	Fenced bool
}

// Node is one member of the consensus tier.
type Node struct {
	ID uint64
	// Endpoint is the host:port of its peer URL.
	Endpoint string
	Zone     string
	// Learner is set for a member that does not vote, and Replica if it is reachable and serves reads.
	Learner, Replica bool
	// Up is set if the node is currently reachable.
	Up bool
	// Follows is set if the node is healthy and knows the current leader or is the leader. A replica must also
	// keep up with it.
	Follows bool
	// Unhealthy means that it has reported a storage fault.
	Unhealthy bool
	// Degraded is why the cluster finds it much slower than the others, or empty.
	Degraded string
	// Overtaken is set if it has recently held a read that another member then answered.
	Overtaken bool
	// Applied is the index that it has applied, or 0. Only a node that knows no leader reports it.
	Applied uint64
	// Head is the last revision that it is known to have, and KeepsUp is set if it had kept up with the others then.
	// Only a caller that probes the nodes sets them, for a Changes query.
	Head    int64
	KeepsUp bool
}

// Hub is one announced watch-hub. Run changes at each start of its process.
type Hub struct {
	Name    string
	Run     uint64
	Address string
	Zone    string
}

// HasLeader reports whether any reachable node knows a leader.
func (t *Table) HasLeader() bool { return t.Leader != 0 }

// ReachesLeader reports whether the leader is reachable. Other members may know one that the proxy cannot reach.
func (t *Table) ReachesLeader() bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.ID == t.Leader && n.Up })
}

// QuorumLostAt returns when the quorum counts as lost unless a leader appears: as in etcd, after three election
// timeouts without one. It returns false while there is a leader.
func (t *Table) QuorumLostAt() (time.Time, bool) {
	return t.LeaderlessSince.Add(t.Timing.Elections(3)), !t.HasLeader()
}

// Node returns the member at the endpoint, or the zero Node.
func (t *Table) Node(endpoint string) Node {
	if i := slices.IndexFunc(t.Nodes, func(n Node) bool { return n.Endpoint == endpoint }); i >= 0 {
		return t.Nodes[i]
	}
	return Node{}
}

// Lists reports whether the address belongs to a node, a watch-hub or a lease-service.
func (t *Table) Lists(address string) bool {
	return t.Node(address).ID != 0 ||
		slices.ContainsFunc(t.Hubs, func(h Hub) bool { return h.Address == address }) ||
		slices.ContainsFunc(t.LeaseMembership.GetInstances(),
			func(i *feedv1.Instance) bool { return i.GetAddress() == address })
}

// Degraded reports whether the address is that of a degraded member, and so of the services in its process.
func (t *Table) Degraded(address string) bool { return t.Node(address).Degraded != "" }

// Remote reports whether the node or hub at the address is known to be in another zone than the proxy.
func (t *Table) Remote(address string) bool {
	other := func(zone string) bool { return zone != "" && zone != t.Zone }
	return t.Zone != "" && (other(t.Node(address).Zone) ||
		slices.ContainsFunc(t.Hubs, func(h Hub) bool { return h.Address == address && other(h.Zone) }))
}
