package routing

import "slices"

// Place sets the proxy's zone and chooses the nodes that Preferred returns. It completes a new table.
func (t *Table) Place(zone string) {
	t.Zone = zone
	if t.Own != "" { // passing on a response costs a process more than reading its own database
		t.forKeys = t.firstOf(func(n Node) bool { return n.Current && n.Endpoint == t.Own })
		t.forRanges = t.forKeys
		return
	}
	near := func(n Node) bool { return zone != "" && n.Zone == zone }
	replica := func(n Node) bool { return n.Current }
	nearReplica := func(n Node) bool { return near(n) && n.Current }
	nearVoter := func(n Node) bool { return near(n) && n.Follows && n.Degraded == "" }
	nearFollower := func(n Node) bool { return nearVoter(n) && n.ID != t.Leader }
	t.forKeys = t.firstOf(nearReplica, replica)
	t.forRanges = t.firstOf(nearReplica, nearFollower, replica, func(n Node) bool { return nearVoter(n) && !t.SpareLeader })
}

// firstOf returns the endpoints of the nodes that meet the first condition that any node meets.
func (t *Table) firstOf(conditions ...func(Node) bool) (endpoints []string) {
	for i := 0; i < len(conditions) && endpoints == nil; i++ {
		for _, node := range t.Nodes {
			if conditions[i](node) {
				endpoints = append(endpoints, node.Endpoint)
			}
		}
	}
	return endpoints
}

// Preferred returns equally good endpoints for the first attempt at a client's read of keys. If there are
// none, or the attempt fails, the read goes where its class says. The slice is shared.
func (t *Table) Preferred(large bool) []string {
	if large {
		return t.forRanges
	}
	return t.forKeys
}

// Replica reports whether the endpoint is that of a reachable read replica.
func (t *Table) Replica(endpoint string) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Replica && n.Endpoint == endpoint })
}

// Remote reports whether the node or hub at the address is known to be in another zone than the proxy.
func (t *Table) Remote(address string) bool {
	other := func(zone string) bool { return zone != "" && zone != t.Zone }
	return t.Zone != "" && (slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Endpoint == address && other(n.Zone) }) ||
		slices.ContainsFunc(t.Hubs, func(h Hub) bool { return h.Address == address && other(h.Zone) }))
}
