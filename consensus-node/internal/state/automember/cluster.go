package automember

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// How long a member must have been disconnected, in election timeouts.
const (
	// refusedTimeouts lets a member restart before a process at another address can take its name.
	refusedTimeouts = 5
	// abandonedTimeouts lets a joining member restart before it must begin again.
	abandonedTimeouts = 15
)

// Cluster is the leader's observation of its cluster.
type Cluster struct {
	Leader, Generation uint64
	// StartedEmpty is set if the generation began without data, and so continues no other.
	StartedEmpty bool
	// List is linearizable, and Reports has the URLs of its members and of the caller, inspected afterwards.
	List    *member.List
	Reports Reports
	Links   map[uint64]Link
	// Token, Names, ListedURLs (both from --initial-cluster) and LearnersMax are the leader's flags.
	Token       string
	Names       []string
	ListedURLs  map[string][]string
	LearnersMax uint32
	// Unproven is set if the caller has not proved that it belongs to the cluster, and may be shut out as a client.
	Unproven bool
}

// Link is the state of replication from the leader to one member.
type Link struct {
	Connected bool
	// DownTimeouts is for how many election timeouts there has been no connection.
	DownTimeouts int
	// CaughtUp is set if the member's log has reached the index of Cluster.List.
	CaughtUp bool
}

// Decision is the leader's next step. The zero value means that the goal is reached.
type Decision struct {
	// Kind and Member are a change to propose, and Why its reason.
	Kind   member.Kind
	Member *journalv1.MemberContext
	Why    string
	// Successors, if not empty, are the voters that stay. One of them must become the leader first.
	Successors []uint64
	// Barrier means that the goal is reached only if List is unchanged once a new entry has been applied. A change of
	// an interrupted request may still be in the log.
	Barrier bool
	// Wait and Removed are as in ReconcileResponse.
	Wait    string
	Removed bool
}

func waitf(format string, args ...any) Decision { return Decision{Wait: fmt.Sprintf(format, args...)} }

func remove(m member.Member, why string) Decision {
	return Decision{Kind: member.Remove, Member: &journalv1.MemberContext{MemberId: m.ID, Name: m.Name}, Why: why}
}

// Stays reports whether a voter is one of the Successors.
func (d Decision) Stays(id uint64) bool { return slices.Contains(d.Successors, id) }

// Refusal returns why the caller has no business with this cluster, or "". It reads neither Reports nor Links.
func (c *Cluster) Refusal(r *peerv1.ReconcileRequest) string {
	switch {
	case r.GetToken() != c.Token:
		return "the cluster's leader has another --initial-cluster-token"
	case r.GetGeneration() > c.Generation:
		return "this member's data is of a later generation than the running cluster: stop that cluster, or move the data directory away to join it"
	case c.StartedEmpty && r.GetGeneration() != 0 && r.GetGeneration() != c.Generation:
		return "the running cluster started empty, and this member has the data of an earlier generation: keep it until holdfast status has shown which is wanted"
	case c.Unproven && !c.expects(r):
		return "the cluster restricts its clients, so this change needs the members' --cluster-secret-file or a peer " +
			"certificate that no client can have; without them, restart the members with this process in " +
			"--initial-cluster, or use member add, member update or member remove"
	}
	return ""
}

// expects reports whether a request needs no proof. It then changes nothing, or only lets a process join at
// addresses that the operator has given to its name. The leader checks that the process answers there.
func (c *Cluster) expects(r *peerv1.ReconcileRequest) bool {
	if goal := r.GetGoal(); goal != Join && goal != Release {
		return goal == Confirm || goal == Resize && c.hasNames(r.GetNames())
	}
	known := c.ListedURLs[r.GetName()]
	for _, m := range c.List.Members() {
		if m.Name == r.GetName() || !m.Started() {
			known = slices.Concat(known, m.PeerURLs)
		}
	}
	urls := r.GetPeerUrls()
	return len(urls) > 0 && !slices.ContainsFunc(urls, func(url string) bool { return !slices.Contains(known, url) })
}

// hasNames reports whether the members other than replicas have exactly these names.
func (c *Cluster) hasNames(names []string) bool {
	var own []string
	for _, m := range c.List.Members() {
		if !Replica(m) {
			own = append(own, m.Name)
		}
	}
	return slices.Equal(slices.Sorted(slices.Values(own)), slices.Sorted(slices.Values(names)))
}

// Decide returns the next step towards the goal of a request.
func (c *Cluster) Decide(r *peerv1.ReconcileRequest) Decision {
	if refusal := c.Refusal(r); refusal != "" {
		return Decision{Wait: refusal}
	}
	voters, healthy := member.CountVoters(c.List.Members(), c.healthy)
	if m, _ := c.List.Get(r.GetMemberId()); r.GetGoal() == Promote && m.Learner && c.healthy(m) { // it may be what the quorum lacks
		healthy, voters = healthy+1, voters+1
	}
	// Members that have moved do not answer at their listed URLs, and a move changes no quorum.
	if healthy <= voters/2 && r.GetGoal() != Move {
		return waitf("only %d of %d voters are healthy, which is no quorum: if the others are damaged or permanently lost, "+
			"restart a healthy one with --force-new-cluster", healthy, voters)
	}
	switch r.GetGoal() {
	case Join, Release:
		return c.join(r)
	case Resize:
		return c.resize(r.GetNames())
	default:
		return c.serveMember(r)
	}
}

func (c *Cluster) serveMember(r *peerv1.ReconcileRequest) Decision {
	m, listed := c.List.Get(r.GetMemberId())
	switch goal := r.GetGoal(); {
	case c.List.IsRemoved(r.GetMemberId()):
		return Decision{Removed: true}
	case !listed:
		return waitf("the running cluster has never had member %x: to join it, move the data directory away, and keep it if that cluster lacks its data", r.GetMemberId())
	case goal == Confirm:
		return Decision{}
	case goal == Promote:
		return c.promote(m)
	case goal == Move:
		return c.move(m, r)
	case goal != Leave:
		return waitf("the leader's release does not support the request %v", goal)
	case m.ID == c.Leader || c.healthy(m):
		return waitf("member %x must report its damage and give up leadership first", m.ID)
	case OperatorsLearner(m):
		return LeaveToOperator(m.Name, c.List.Members())
	}
	return remove(m, "its database is damaged")
}

func (c *Cluster) promote(m member.Member) Decision {
	switch {
	case !m.Learner:
		return Decision{}
	case Replica(m):
		return waitf(`member %x joined as a replica: start it with --replica, or run "member promote %[1]x"`, m.ID)
	case c.retired(m.Name):
		return remove(m, "its name is retired")
	case !c.healthy(m):
		return waitf("learner %x has not caught up with the leader", m.ID)
	case c.Reports.OverQuota(m) != "":
		return Decision{Wait: c.Reports.OverQuota(m)}
	}
	return Decision{Kind: member.Promote, Member: &journalv1.MemberContext{MemberId: m.ID, Name: m.Name}, Why: "it has caught up"}
}

// OverQuota returns why a learner must not be promoted if it has reported InspectResponse.OverQuota, or else "".
func (r Reports) OverQuota(m member.Member) string {
	if report := r.best(m.PeerURLs); report.GetMemberId() != m.ID || !report.GetOverQuota() {
		return ""
	}
	return fmt.Sprintf("the database of learner %x exceeds its quota, so as a voter it would stop all writes: restart it with a higher "+
		"--quota-backend-bytes, or with the voters' --compress-values and defragment it", m.ID)
}

func (c *Cluster) move(m member.Member, r *peerv1.ReconcileRequest) Decision {
	switch old := c.Reports.best(m.PeerURLs); {
	case slices.Equal(m.PeerURLs, r.GetPeerUrls()):
		return Decision{}
	case old.GetMemberId() == m.ID && old.GetTicket() != r.GetTicket():
		return waitf("another process runs as member %x at %v: stop the one that has a copy of the data directory", m.ID, m.PeerURLs)
	case !c.reaches(r):
		return c.unreached(r)
	case !c.vacated(m, r) && !c.movedTogether(m, r):
		return waitf(`member %x may still be running at %v, and this process may have a copy of its data: if the member has moved, `+
			`run "member update %[1]x --peer-urls=%[3]s"`, m.ID, m.PeerURLs, strings.Join(r.GetPeerUrls(), ","))
	}
	return Decision{
		Kind: member.Update, Member: &journalv1.MemberContext{MemberId: m.ID, Name: m.Name, PeerUrls: r.GetPeerUrls()}, Why: "its peer URLs have changed",
	}
}

// vacated reports whether there is evidence that no process but the caller runs as m at its listed URLs. Silence is
// none. Unlike gone it cannot use the Link, which may lead to the caller. A leader always answers for itself.
func (c *Cluster) vacated(m member.Member, r *peerv1.ReconcileRequest) bool {
	return !slices.ContainsFunc(m.PeerURLs, func(url string) bool {
		if old := c.Reports[url]; old.InspectResponse != nil {
			return old.GetMemberId() == m.ID && old.GetTicket() != r.GetTicket()
		}
		return !c.Reports[url].Refused && !SameAddresses([]string{url}, r.GetPeerUrls())
	})
}

// SameAddresses reports whether each of the listed URLs differs at most in its scheme from one of a process's own.
// That process then holds the listed addresses, although it does not answer there.
func SameAddresses(listed, own []string) bool {
	address := func(url string) string { return url[max(0, strings.Index(url, "://")):] }
	return !slices.ContainsFunc(listed, func(url string) bool {
		return !slices.ContainsFunc(own, func(other string) bool { return address(other) == address(url) })
	})
}

// movedTogether reports whether the leader's own --initial-cluster has m at the caller's URLs, and no voter answers at
// URLs that this flag has replaced. The old addresses of a cluster that has moved may be silent for good.
func (c *Cluster) movedTogether(m member.Member, r *peerv1.ReconcileRequest) bool {
	return sameURLs(c.ListedURLs[m.Name], r.GetPeerUrls()) && !slices.ContainsFunc(c.List.Members(), func(voter member.Member) bool {
		listed, found := c.ListedURLs[voter.Name]
		replaced := found && !sameURLs(listed, voter.PeerURLs)
		return replaced && !voter.Learner && voter.ID != c.Leader && c.Reports.best(voter.PeerURLs).GetMemberId() == voter.ID
	})
}

func sameURLs(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// CleanUp returns the removal of a learner that an interrupted change left behind, if there is one. It reads only
// List and Links.
func (c *Cluster) CleanUp() Decision {
	for _, m := range c.List.Members() {
		switch {
		case isMark(m):
			return remove(m, "it only marks a resize")
		case Joining(m) && c.Links[m.ID].DownTimeouts >= abandonedTimeouts:
			return remove(m, "its join was abandoned")
		}
	}
	return Decision{}
}

// Follows reports whether m answered as a member of this leader, without a fault.
func (c *Cluster) Follows(m member.Member) bool {
	r := c.Reports.best(m.PeerURLs)
	return r.GetMemberId() == m.ID && r.GetLeader() == c.Leader && !r.GetFaulty()
}

func (c *Cluster) healthy(m member.Member) bool { return c.Follows(m) && c.Links[m.ID].CaughtUp }

// reaches reports whether the caller's URLs lead from the leader to the caller.
func (c *Cluster) reaches(r *peerv1.ReconcileRequest) bool {
	return Automatic(r.GetTicket()) && c.Reports.best(r.GetPeerUrls()).GetTicket() == r.GetTicket()
}

func (c *Cluster) unreached(r *peerv1.ReconcileRequest) Decision {
	problem := cmp.Or(c.Reports.best(r.GetPeerUrls()).Problem, "another process answers there")
	return waitf("the leader does not reach this member at %v: %s", r.GetPeerUrls(), problem)
}
