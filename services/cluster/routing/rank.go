package routing

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Reason is why a member may serve a call. A lower one is better.
type Reason uint8

// The reasons, in order of preference.
const (
	// Hinted is the member of Query.Hint.
	Hinted Reason = iota
	// Local is the node in the proxy's process. Passing on a response would cost it more than the read.
	Local
	// NearReplica, NearFollower and NearLeader are in the proxy's zone.
	NearReplica
	NearFollower
	// Replica is a read replica that keeps up with the leader.
	Replica
	NearLeader
	// Previous is the member of Query.Previous, or the last leader while there is none.
	Previous
	// Relief is a voter that takes a snapshot off the leader, or its share of the reads of a busy one. For changes,
	// it is any member.
	Relief
	// Leader is the leader, for a call that depends on it anyway.
	Leader
	// Voter is any other healthy voter.
	Voter
	// Slow is a voter that is degraded or was overtaken.
	Slow
	// Detached is a voter that does not hear the leader.
	Detached
	// Unhealthy is a voter with a storage fault.
	Unhealthy
	// LastReplica is a replica that lags or is slow, or is not meant for the work.
	LastReplica
	// Unreachable is a member that has sent no report, for a call that tries all members.
	Unreachable

	excluded
)

// sharesLoad reports whether the members with this reason take turns. The others keep the table's order.
func (r Reason) sharesLoad() bool { return r >= NearReplica && r <= Relief }

// Candidate is a member that may serve a call.
type Candidate struct {
	Endpoint string
	Reason   Reason
	// HedgeAfter is how long a read waits for this member before the next candidate gets it too. 0 means no limit.
	HedgeAfter time.Duration

	// failed is the candidate's place in Query.Failed, counted from 1. behind is higher the older its data is.
	failed int
	behind uint64
}

func compare(a, b Candidate) int {
	return cmp.Or(cmp.Compare(a.failed, b.failed), cmp.Compare(a.behind, b.behind), cmp.Compare(a.Reason, b.Reason))
}

// Rank appends the members that may serve the query to list, which must be empty, best first. Those that have
// failed it come last, so that retries try each in turn.
func (t *Table) Rank(q *Query, list []Candidate) []Candidate {
	switch q.Class {
	case Member:
		if t.Own != "" {
			list = append(list, Candidate{Endpoint: t.Own, Reason: Local})
		}
		return list
	case LeaderSearch, Changes:
		list = t.appendForService(q, list)
	case Write, Linearizable, Serializable:
		list = t.appendForClient(q, list)
	}
	slices.SortStableFunc(list, compare)
	equal := 0
	for equal < len(list) && compare(list[equal], list[0]) == 0 && list[0].Reason.sharesLoad() {
		equal++
	}
	if equal > 1 && q.Work != Snapshot { // snapshots are too rare to be a load to share
		turn := int(q.Turn>>1) % equal
		list[0], list[turn] = list[turn], list[0]
	}
	return list
}

// appendForClient appends the candidates for a client's call, in the table's order.
func (t *Table) appendForClient(q *Query, list []Candidate) []Candidate {
	for i := range t.Nodes {
		n := &t.Nodes[i]
		reason := t.reason(n, q)
		if reason == excluded {
			continue
		}
		failed := slices.Index(q.Failed, n.Endpoint) + 1
		if reason == Hinted && failed < len(q.Failed) {
			failed = 0
		}
		list = append(list, Candidate{n.Endpoint, reason, t.hedgeAfter(n, q), failed, t.behind(n, q, reason)})
	}
	return list
}

// First returns the endpoint of the best candidate, or false if there is none.
func (t *Table) First(q Query) (string, bool) {
	if list := t.Rank(&q, nil); len(list) > 0 {
		return list[0].Endpoint, true
	}
	return "", false
}

// NearFollower returns the endpoint of a healthy voter in the proxy's process or zone, or false if there is none or
// the leader is as near.
func (t *Table) NearFollower() (endpoint string, ok bool) {
	for i := range t.Nodes {
		switch n := &t.Nodes[i]; {
		case n.Endpoint != t.Own && !t.near(n):
		case n.ID == t.Leader:
			return "", false
		case n.Up && !n.Learner && t.fit(n, &Query{Class: Write}):
			endpoint, ok = n.Endpoint, true
		}
	}
	return endpoint, ok
}

// Serves reports whether a call that was sent to a candidate of an earlier table should keep waiting there. A read
// that is never hedged does not stay with a former leader. During an election a call stays with any reachable
// voter, which may become the leader or learn of it.
func (t *Table) Serves(class Class, work Work, sent Candidate) bool {
	if class == Member {
		return sent.Endpoint == t.Own
	}
	n, q := t.Node(sent.Endpoint), Query{Class: class, Work: work}
	return t.reason(&n, &q) != excluded && (sent.HedgeAfter > 0 || t.hedgeAfter(&n, &q) == 0) || n.Up && !n.Learner && !t.HasLeader()
}

func (t *Table) reason(n *Node, q *Query) Reason {
	leads := n.ID == t.Leader
	switch {
	case !n.Up:
		return excluded
	case n.ID == q.Hint:
		return Hinted
	case t.needsLeader(q):
		if leads {
			return Leader
		}
		return excluded
	case q.Work == Snapshot && n.Endpoint == t.Own: // the client has addressed this member
		return Local
	case n.Learner && !leads:
		return t.learnerReason(n, q)
	}
	if reason := t.preferredVoter(n, q); reason != excluded {
		return reason
	}
	return t.otherVoter(n, q)
}

// needsLeader reports whether only the leader may serve a call. During a stall the disks of the other members may hang,
// so their state can be of any age, and they may be unable to commit their database for a snapshot.
func (t *Table) needsLeader(q *Query) bool {
	if q.Unconfirmed || q.Work == Snapshot && t.LeaderStalled {
		usable := func(n Node) bool { return n.ID == t.Leader && n.Up && !n.Unhealthy }
		// If the local node has lost the leader, the link may work in one direction only.
		return !t.OwnLeaderless && slices.ContainsFunc(t.Nodes, usable)
	}
	return q.Class == Write
}

func (t *Table) learnerReason(n *Node, q *Query) Reason {
	serves := n.Replica && n.Follows && q.Work.ReadsKeys()
	switch fit := serves && !t.slow(n, q); {
	case fit && n.Endpoint == t.Own:
		return Local
	case fit && t.near(n):
		return NearReplica
	case fit && t.Own == "":
		return Replica
	case serves, n.Replica && q.Class == Serializable:
		return LastReplica
	}
	return excluded
}

// preferredVoter returns the reason for which a voter comes before the leader, if there is one.
func (t *Table) preferredVoter(n *Node, q *Query) Reason {
	leads, near := n.ID == t.Leader, t.near(n) && t.staysInZone(q)
	switch {
	case !t.fit(n, q):
	case n.Endpoint == t.Own:
		return Local
	case near && !leads:
		return NearFollower
	case near && !t.LeaderBusy:
		return NearLeader
	case q.Work == Snapshot:
		if !leads {
			return Relief
		}
	case q.Class == Linearizable && q.Work.ReadsKeys() && t.LeaderBusy && t.Own == "":
		return Relief
	}
	return excluded
}

// staysInZone reports whether the voters in the proxy's zone come first for a read. A small read is not worth
// taking off a leader in that zone. Otherwise a follower answers it sooner, if the two are a quorum: that takes
// one round trip between zones, and the way to the leader and its heartbeats take two.
func (t *Table) staysInZone(q *Query) bool {
	switch {
	case q.Work >= Range:
		return true
	case q.Work == Control && q.Class == Linearizable:
		return false
	case q.Class == Linearizable:
		leader := slices.IndexFunc(t.Nodes, func(n Node) bool { return n.ID == t.Leader })
		return leader < 0 || !t.near(&t.Nodes[leader])
	}
	return true
}

func (t *Table) otherVoter(n *Node, q *Query) Reason {
	leads, linear := n.ID == t.Leader, q.Class == Linearizable
	switch {
	case linear && leads:
		return Leader
	case linear && (!n.Follows || q.Work == Control && n.Endpoint != t.Own):
		return excluded
	case t.fit(n, q):
		return Voter
	case n.Unhealthy && !leads:
		return Unhealthy
	case n.Follows || !t.HasLeader():
		return Slow
	}
	return Detached
}

// behind returns by how many entries a member's data is older than the newest that is reachable. Without a leader no
// member catches up, so that comes before the reasons, unless the client has addressed the member.
func (t *Table) behind(n *Node, q *Query, reason Reason) (entries uint64) {
	switch {
	case t.HasLeader() || !q.Work.ReadsKeys() || reason <= Local:
		return 0
	case n.Unhealthy:
		return math.MaxUint64
	}
	for i := range t.Nodes {
		if other := &t.Nodes[i]; n.Applied != 0 && other.Applied > n.Applied && !other.Unhealthy {
			entries = max(entries, other.Applied-n.Applied)
		}
	}
	return entries
}

// fit reports whether a voter can be expected to answer the read promptly.
func (t *Table) fit(n *Node, q *Query) bool {
	return !n.Unhealthy && !t.slow(n, q) && (n.Follows || q.Class == Serializable && !t.HasLeader())
}

// slow reports whether other members answer the read sooner. The proxy shares the CPU and the network of its
// local node, so a serializable read can avoid only that node's disk.
func (t *Table) slow(n *Node, q *Query) bool {
	return n.Overtaken || n.Degraded == "disk" || n.Degraded != "" && (n.Endpoint != t.Own || q.Class != Serializable)
}

// near reports whether a node is in the zone of a proxy that has no node of its own.
func (t *Table) near(n *Node) bool { return t.Own == "" && t.Zone != "" && n.Zone == t.Zone }

// hedgeAfter returns the Candidate's HedgeAfter.
func (t *Table) hedgeAfter(n *Node, q *Query) time.Duration {
	switch {
	case q.Class == Write:
		return 0
	case q.Work == Barrier: // repeating it costs next to nothing
		return t.Timing.Of(timing.T / 10)
	case q.Class == Linearizable && (q.Work == Control || n.ID == t.Leader): // every other member waits for the leader too
		return 0
	case q.Work == Key && (n.Replica || t.near(n)): // clients should not notice the failure of such a member
		return t.Timing.Of(timing.T / 2)
	}
	return t.Timing.Of(2 * timing.T)
}
