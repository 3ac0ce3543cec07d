package routing

import "slices"

// This file ranks the members for the calls that services make for themselves. No client waits to get the error of
// such a call, so it also goes to members that the table does not recommend: the table may be out of date.

// appendForService appends the candidates of a LeaderSearch or Changes query, in the table's order.
func (t *Table) appendForService(q *Query, list []Candidate) []Candidate {
	nodes := slices.Concat(t.Nodes, t.Unlisted)
	anyUp := slices.ContainsFunc(nodes, func(n Node) bool { return n.Up })
	for i := range nodes {
		n := &nodes[i]
		c := Candidate{Endpoint: n.Endpoint, failed: slices.Index(q.Failed, n.Endpoint) + 1}
		if q.Class == LeaderSearch {
			c.Reason = t.searchReason(n, c.failed > 0, anyUp)
		} else {
			c.Reason = t.changesReason(n, q)
			c.behind = lacks(n, q, c.Reason)
		}
		if c.Reason != excluded && n.Endpoint != "" {
			list = append(list, c)
		}
	}
	return list
}

// searchReason returns why a member may be the leader. The reported leader, or else the last one, gets an attempt even
// if it counts as unreachable. Other such addresses get none while a member is reachable: another cluster may answer
// there, and accepts the calls while this one has no generation yet, as after a restore.
func (t *Table) searchReason(n *Node, failed, anyUp bool) Reason {
	worthTrying := n.ID != 0 && (n.Up || !failed)
	switch {
	case worthTrying && n.ID == t.Leader:
		return Leader
	case worthTrying && n.ID == t.LastLeader && !t.HasLeader():
		return Previous
	case !n.Up && anyUp:
		return excluded
	case !n.Up:
		return Unreachable
	case n.Learner:
		return LastReplica
	}
	return Voter
}

// changesReason returns why a member may serve changes. Every member has them, also a learner.
func (t *Table) changesReason(n *Node, q *Query) Reason {
	switch {
	case !n.Up:
		return Unreachable
	case n.ID != 0 && n.ID == q.Hint:
		return Hinted
	case n.Degraded != "":
		return Slow
	case n.Endpoint == t.Own:
		return Local
	case n.Replica && n.Follows && n.Head >= q.Revision && q.Work.ReadsKeys() && t.Own == "":
		return Replica
	case n.Endpoint == q.Previous:
		return Previous
	}
	return Relief
}

// lacks returns 0 for a member that is known to have the query's revision, 1 for one that is about to have it, and 2
// for any other. A call would wait at a member that is cut off from the leader, so this comes before the reasons.
func lacks(n *Node, q *Query, reason Reason) uint64 {
	switch {
	case n.Head >= q.Revision || reason == Hinted:
		return 0
	case n.KeepsUp:
		return 1
	}
	return 2
}
