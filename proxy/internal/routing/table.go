package routing

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Table is where everything is, at one moment. It is immutable.
type Table struct {
	// ClusterID is 0 until a node was heard.
	ClusterID uint64
	// Leader is 0 if no leader is known under the highest term.
	Leader, Term uint64
	// Own is the endpoint of the node in whose process the proxy runs; empty for a proxy that is a process of its own.
	Own string
	// Nodes in order of preference: as configured, then by member id.
	Nodes []Node
	// Hubs that take watches, by name.
	Hubs []Hub
	// SpareLeader tells whether linearizable reads are Spread: the leader is busy, and there are others. The reads of a proxy with a node
	// of its own are there already.
	SpareLeader bool
	// View of the lease-services with the highest epoch; nil until one was heard.
	View *feedv1.View
}

// Node is one member of the consensus tier.
type Node struct {
	ID uint64
	// Endpoint is the host:port of its peer URL.
	Endpoint string
	Learner  bool
	// Up tells whether it answers now.
	Up bool
	// Follows tells whether it is healthy, votes and knows the present leader, or leads.
	Follows bool
	// Unhealthy means that it has reported a storage fault. It gets reads only as a last resort.
	Unhealthy bool
}

// Hub is one announced watch-hub. Run changes at each start of its process.
type Hub struct {
	Name    string
	Run     uint64
	Address string
}

// Class says where a call may go and whether it may be sent again.
type Class uint8

// The classes.
const (
	// Write goes to the leader and is sent again only if it was certainly not proposed.
	Write Class = iota
	// Linearizable is a read at the leader, or at the proxy's own node, which asks the leader how far it must be; it changes nothing
	// and may always be sent again.
	Linearizable
	// Spread is a linearizable read of which each voting member answers its share: it asks the leader how far it must be.
	Spread
	// Serializable is a read that any member but a learner answers.
	Serializable
	// Member asks the proxy's own node about itself, and it alone.
	Member
)

// Route tells the endpoint for a call, or false if there is none now. hint, if it is a reachable member, goes before the
// table's leader: a node that just refused knows better. avoid is an endpoint that just failed a serializable read; it is
// taken if there is no other.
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
		if t.Own != avoid && t.ownVotes() {
			return t.Own, true
		}
	case Write, Spread: // of a Spread read this is the leader's share
	}
	if endpoint, ok := t.member(hint); ok {
		return endpoint, true
	}
	return t.member(t.Leader)
}

// Endpoints are those that may answer a read of the class, in order of preference.
func (t *Table) Endpoints(class Class) []string {
	var endpoints []string
	if class != Serializable {
		if endpoint, ok := t.Route(class, 0, ""); ok {
			endpoints = []string{endpoint}
		}
		if leader, ok := t.member(t.Leader); ok && class == Linearizable && !slices.Contains(endpoints, leader) {
			endpoints = append(endpoints, leader) // where the proxy's own node lags
		}
		return endpoints
	}
	return append(t.voters(false), t.voters(true)...)
}

// voters returns the endpoints of the reachable voting members that are, or are not, unhealthy.
func (t *Table) voters(unhealthy bool) (endpoints []string) {
	for _, node := range t.Nodes {
		if node.Up && !node.Learner && node.Unhealthy == unhealthy {
			endpoints = append(endpoints, node.Endpoint)
		}
	}
	return endpoints
}

// Spare are the endpoints for work that any voting member can do and the leader should be spared: the others in order of
// preference, then the leader, then unhealthy members.
func (t *Table) Spare() []string {
	endpoints := t.voters(false)
	leader, ok := t.member(t.Leader)
	if i := slices.Index(endpoints, leader); ok && i >= 0 {
		endpoints = append(slices.Delete(endpoints, i, i+1), leader)
	}
	return append(endpoints, t.voters(true)...)
}

// Serves tells whether a call that went to the endpoint may still be answered from there: whether the node is reachable
// and, but for reads that any member answers and for what its own node is asked, leads or may lead.
func (t *Table) Serves(class Class, endpoint string) bool {
	for _, node := range t.Nodes {
		if node.Endpoint == endpoint {
			return node.Up && (class == Serializable || class == Spread || t.Leader == 0 || t.Leader == node.ID || endpoint == t.Own && class != Write)
		}
	}
	return class == Member && endpoint == t.Own
}

// Reaches tells whether the node behind an endpoint answers now.
func (t *Table) Reaches(endpoint string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == endpoint && n.Up })
}

// Lists tells whether a node, a hub or a lease-service has the address.
func (t *Table) Lists(address string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == address }) ||
		slices.ContainsFunc(t.Hubs, func(h Hub) bool { return h.Address == address }) ||
		slices.ContainsFunc(t.View.GetInstances(), func(i *feedv1.Instance) bool { return i.GetAddress() == address })
}

// Followers are the endpoints of the members that Follow, the leader too.
func (t *Table) Followers() (endpoints []string) {
	for _, node := range t.Nodes {
		if node.Follows {
			endpoints = append(endpoints, node.Endpoint)
		}
	}
	return endpoints
}

// ownVotes tells whether the proxy's own node answers linearizable reads: a learner or an unhealthy member does not.
func (t *Table) ownVotes() bool {
	return t.Own != "" && t.Leader != 0 && slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == t.Own && n.Up && !n.Learner && !n.Unhealthy })
}

// HasLeader tells whether some reachable node knows a leader.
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

// any prefers a member that follows the leader, if there is one, to others, and everybody to the one to avoid.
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
		case node.Follows || t.Leader == 0:
			return node.Endpoint, true
		default:
			worth = 3
		}
		if worth > best {
			best, endpoint = worth, node.Endpoint
		}
	}
	return endpoint, best > 0
}
