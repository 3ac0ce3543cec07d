package routing

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/access"
)

// Table is an immutable snapshot of the cluster topology.
type Table struct {
	// ClusterID is 0 until a node has responded.
	ClusterID uint64
	// Leader is 0 if no leader is known for the highest term.
	Leader, Term uint64
	// Own is the endpoint of the node in the proxy's process. It is empty if the proxy runs as a
	// separate process.
	Own string
	// Nodes lists the members in order of preference: as configured, then by member ID.
	Nodes []Node
	// Hubs lists the watch-hubs that accept watches, sorted by name.
	Hubs []Hub
	// SpareLeader is set if linearizable reads should be spread over the voters (class Spread): the leader is
	// busy and other members are available. It is never set for a proxy with a local node, which already
	// reads from that node.
	SpareLeader bool
	// View is the lease-service membership with the highest epoch, or nil if none is known yet.
	View *feedv1.View
	// AuthVersion is the highest auth version that the proxy has seen.
	AuthVersion access.Version
	// Zone is the proxy's zone, or empty. Place sets it and the fields below.
	Zone               string
	forKeys, forRanges []string
}

// Node is one member of the consensus tier.
type Node struct {
	ID uint64
	// Endpoint is the host:port of its peer URL.
	Endpoint string
	Learner  bool
	// Up is set if the node is currently reachable.
	Up bool
	// Follows is set if the node is a healthy voter that knows the current leader or is the leader.
	Follows bool
	// Unhealthy means that it has reported a storage fault. It gets reads only as a last resort.
	Unhealthy bool
	// Degraded is why it is much slower than the others, or empty. It gets no reads that another can answer sooner.
	Degraded string
	// Replica is set for a read replica, and Current while it keeps up with the leader.
	Replica, Current bool
	Zone             string
}

// Hub is one announced watch-hub. Run changes at each start of its process.
type Hub struct {
	Name    string
	Run     uint64
	Address string
	Zone    string
}

// Class determines where a call may be sent and whether it may be retried.
type Class uint8

// The classes.
const (
	// Write goes to the leader and is retried only if it was certainly not proposed.
	Write Class = iota
	// Linearizable is a read served by the leader, or by the local node after it gets a read index
	// from the leader. It is always safe to retry.
	Linearizable
	// Spread is a linearizable read that is load-balanced over the voting members, each of which
	// gets a read index from the leader.
	Spread
	// Serializable is a read that any member may serve, except a learner that is no replica.
	Serializable
	// Member is a request about the local node, and goes only to that node.
	Member
)

// Route returns the endpoint for a call, or false if there is currently none. If hint is a
// reachable member, it takes precedence over the table's leader, because the node that just refused
// the call has newer information. avoid is an endpoint that just failed a read; it is used only if
// there is no other.
func (t *Table) Route(class Class, hint uint64, avoid string) (string, bool) {
	switch class {
	case Serializable:
		if endpoint, ok := t.member(hint); ok && endpoint != avoid {
			return endpoint, true
		}
		return t.any(avoid)
	case Member:
		return t.Own, t.Own != ""
	case Linearizable:
		if t.Own != avoid && t.ownFollows() && !t.leaderIsFaster() {
			return t.Own, true
		}
	case Write, Spread: // for Spread, this is the leader's share of the reads
	}
	if endpoint, ok := t.member(hint); ok {
		return endpoint, true
	}
	return t.member(t.Leader)
}

// Endpoints returns the endpoints that may serve a read of the class, in order of preference.
func (t *Table) Endpoints(class Class) []string {
	var endpoints []string
	if class != Serializable {
		if endpoint, ok := t.Route(class, 0, ""); ok {
			endpoints = []string{endpoint}
		}
		if leader, ok := t.member(t.Leader); ok && class == Linearizable && !slices.Contains(endpoints, leader) {
			endpoints = append(endpoints, leader) // fallback if the local node lags
		}
		return endpoints
	}
	endpoints = append(t.voters(false), t.voters(true)...)
	if replica, ok := t.anyReplica(); ok && len(endpoints) == 0 {
		return []string{replica}
	}
	return endpoints
}

// voters returns the endpoints of the reachable voting members that are, or are not, unhealthy or slow.
func (t *Table) voters(unhealthy bool) (endpoints []string) {
	for _, node := range t.Nodes {
		if node.Up && !node.Learner && (node.Unhealthy || t.slow(node)) == unhealthy {
			endpoints = append(endpoints, node.Endpoint)
		}
	}
	return endpoints
}

// Spare returns the endpoints for work that any voter can do and that should stay off the leader:
// the other voters in order of preference, then the leader, then unhealthy members.
func (t *Table) Spare() []string {
	endpoints := t.voters(false)
	leader, ok := t.member(t.Leader)
	if i := slices.Index(endpoints, leader); ok && i >= 0 {
		endpoints = append(slices.Delete(endpoints, i, i+1), leader)
	}
	return append(endpoints, t.voters(true)...)
}

// Serves reports whether a call sent to the endpoint may still get a response. The node must be
// reachable. It must also be the leader, unless no leader is known, any member can serve the read,
// or the local node can serve the call. A replica must be current, or the last resort.
func (t *Table) Serves(class Class, endpoint string) bool {
	for _, node := range t.Nodes {
		if node.Endpoint == endpoint {
			own := endpoint == t.Own && (class == Member || class == Linearizable && node.Follows)
			if node.Replica && class != Member {
				return node.Current || class == Serializable && slices.Contains(t.Endpoints(class), endpoint)
			}
			return node.Up && (class == Serializable || class == Spread || t.Leader == 0 || t.Leader == node.ID || own)
		}
	}
	return class == Member && endpoint == t.Own
}

// Reaches reports whether the node at the endpoint is currently reachable.
func (t *Table) Reaches(endpoint string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == endpoint && n.Up })
}

// Lists reports whether the address belongs to a node, a watch-hub or a lease-service.
func (t *Table) Lists(address string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == address }) ||
		slices.ContainsFunc(t.Hubs, func(h Hub) bool { return h.Address == address }) ||
		slices.ContainsFunc(t.View.GetInstances(), func(i *feedv1.Instance) bool { return i.GetAddress() == address })
}

// Followers returns the endpoints of the reachable, healthy voters that know the current leader, including
// the leader itself.
func (t *Table) Followers() (endpoints []string) {
	for _, node := range t.Nodes {
		if node.Follows {
			endpoints = append(endpoints, node.Endpoint)
		}
	}
	return endpoints
}

// Readers returns the Followers that are not degraded.
func (t *Table) Readers() []string { return slices.DeleteFunc(t.Followers(), t.Degraded) }

// Degraded reports whether the address is that of a degraded member, and so of the services in its process.
func (t *Table) Degraded(address string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Degraded != "" && n.Endpoint == address })
}

// leaderIsFaster reports whether the local node is degraded and the leader can answer its linearizable reads.
func (t *Table) leaderIsFaster() bool {
	if !t.Degraded(t.Own) {
		return false
	}
	_, reachable := t.member(t.Leader)
	return reachable
}

// slow reports whether other members answer serializable reads sooner than this node. The proxy shares the
// CPU and the network of its local node, so it can avoid only that node's disk.
func (t *Table) slow(node Node) bool {
	return node.Degraded != "" && (node.Endpoint != t.Own || node.Degraded == "disk")
}

// ownFollows reports whether the local node can serve linearizable reads. A learner, an unhealthy member and
// one that does not hear the leader cannot.
func (t *Table) ownFollows() bool {
	return t.Own != "" && slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == t.Own && n.Follows })
}

// HasLeader reports whether any reachable node knows a leader.
func (t *Table) HasLeader() bool { return t.Leader != 0 }

func (t *Table) member(id uint64) (string, bool) {
	if id == 0 {
		return "", false
	}
	for _, node := range t.Nodes {
		if node.ID == id && node.Up {
			return node.Endpoint, true
		}
	}
	return "", false
}

// any returns a reachable voter. It prefers a healthy one that knows the current leader, and returns the
// endpoint avoid only as a last resort. Without a voter it returns a replica, even one that lags.
func (t *Table) any(avoid string) (endpoint string, ok bool) {
	best := 0
	for _, node := range t.Nodes {
		worth := 1
		switch {
		case !node.Up || node.Learner:
			continue
		case node.Endpoint == avoid:
		case node.Unhealthy && node.ID != t.Leader:
			worth = 2
		case node.Follows && t.slow(node):
			worth = 4
		case node.Follows || t.Leader == 0:
			return node.Endpoint, true
		default:
			worth = 3
		}
		if worth > best {
			best, endpoint = worth, node.Endpoint
		}
	}
	if best == 0 {
		return t.anyReplica()
	}
	return endpoint, true
}

func (t *Table) anyReplica() (string, bool) {
	if i := slices.IndexFunc(t.Nodes, func(n Node) bool { return n.Replica }); i >= 0 {
		return t.Nodes[i].Endpoint, true
	}
	return "", false
}
