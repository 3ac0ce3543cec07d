package peers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/config"
)

// Findings describes the other clusters at the addresses that a Prober watches. The zero value means none.
type Findings struct {
	// Conflict describes a fork: another cluster or generation that clients may take for this one.
	Conflict string
	// Outnumbered means that forks with a leader run on at least as many of the listed peers as this
	// member's generation, or that one of them has removed this member. Of two clusters that take writes,
	// at least one is outnumbered.
	Outnumbered bool
	// Stranger is a warning about an address at which an unrelated cluster answers.
	Stranger string
}

// relation is how the process at an address relates to this member.
type relation uint8

const (
	unknown relation = iota
	sameGeneration
	unrelated
	fork
)

// target is an address to ask.
type target struct {
	url string
	// holder is the member that the list has at url, if any. caller is set if only another cluster has named url.
	holder member.Member
	caller bool
}

// answer is the result of asking one address.
type answer struct {
	relation relation
	// theirs is set for another cluster or generation. It names a leader only if that leader has confirmed it.
	theirs *peerv1.InspectResponse
	// incomplete is set if a process that was asked neither answered nor refused the connection.
	incomplete bool
	// removedUs is set if their cluster has removed the members of this one; see beganAgain.
	removedUs bool
	// defers is set if this cluster has removed their members, and they report themselves as outnumbered.
	defers bool
}

func (p *Prober) ask(ctx context.Context, to target) answer {
	t, own := p.Reconciler.Tracker, p.Reconciler.Describe()
	client, list := t.Client, t.Views.Members()
	self, _ := list.Get(own.GetMemberId())
	if voters, _ := list.Voters(); voters == 1 && own.GetOrigin() == peerv1.Origin_ORIGIN_FORCED {
		client.PeerURLs = self.PeerURLs // Raft no longer dials the lost members, which must join when they start empty
	}
	silent := func(report automember.Report) bool { return report.InspectResponse == nil && !report.Refused }
	report := client.Inspect(ctx, []string{to.url})[to.url]
	theirs, got := report.InspectResponse, answer{incomplete: silent(report)}
	if !otherGeneration(own, theirs) {
		if theirs.GetClusterId() == own.GetClusterId() && theirs.GetGeneration() == own.GetGeneration() {
			got.relation = sameGeneration
		}
		return got
	}
	topology, err := t.Client.Topology(ctx, to.url)
	if err != nil {
		return answer{incomplete: true}
	}
	ownSide, theirSide := p.ownSide(), sideOf(theirs, topology)
	p.settleClaim(ctx, to.url, ownSide, theirSide)
	got.removedUs = beganAgain(ownSide, theirSide)
	got.defers = beganAgain(theirSide, ownSide) && topology.GetOutnumbered()
	if got.theirs, got.relation = theirs, unrelated; !isFork(ctx, to, self, own, theirs, topology) {
		return got
	}
	// A learner keeps naming its last leader, so only that leader's own answer counts.
	leads := func(r *peerv1.InspectResponse) bool {
		return r.GetMemberId() == theirs.GetLeader() && r.GetLeader() == theirs.GetLeader() && !otherGeneration(theirs, r)
	}
	if got.relation = fork; !leads(theirs) {
		if reports := t.Client.Inspect(ctx, theirs.GetLeaderUrls()); !slices.ContainsFunc(answers(reports), leads) {
			theirs.Leader, got.incomplete = 0, slices.ContainsFunc(slices.Collect(maps.Values(reports)), silent)
		}
	}
	return got
}

// otherGeneration reports whether two members are known to have different generations. A generation of 0 may be unknown.
func otherGeneration(a, b *peerv1.InspectResponse) bool {
	known := func(r *peerv1.InspectResponse) bool { return r.GetGeneration() != 0 || len(r.GetLeaderUrls()) > 0 }
	replaces := func(restored, old *peerv1.InspectResponse) bool {
		return restored.Predecessor != nil && known(old) && restored.GetPredecessor() == old.GetGeneration()
	}
	return b.GetClusterId() != 0 &&
		(a.GetClusterId() != b.GetClusterId() || known(a) && known(b) && a.GetGeneration() != b.GetGeneration() || replaces(a, b) || replaces(b, a))
}

// isFork reports whether the other cluster at an address was meant to be this one. The address alone does not show that,
// because it may have been reused. Neither does the cluster ID, which equal flags produce again.
func isFork(ctx context.Context, to target, self member.Member, own, theirs *peerv1.InspectResponse, topology *consensusv1.Topology) bool {
	has := func(match func(*consensusv1.Member) bool) bool {
		return slices.ContainsFunc(topology.GetMembers(), match)
	}
	ours := func(urls []string) bool {
		return slices.ContainsFunc(urls, func(url string) bool { return slices.Contains(self.PeerURLs, url) })
	}
	sameID := own.GetClusterId() == theirs.GetClusterId()
	switch {
	case has(func(m *consensusv1.Member) bool {
		// A restore may spell the URL differently. A stale name can resolve to any member's address, so it counts only then.
		return m.GetName() == self.Name && len(m.GetClientUrls()) > 0 && (ours(m.GetPeerUrls()) ||
			own.GetOrigin() == peerv1.Origin_ORIGIN_RESTORED && config.SameURLs(ctx, m.GetPeerUrls(), self.PeerURLs))
	}):
		return true // this member has run in that cluster
	case to.caller:
		return false
	case ours(topology.GetInitialPeerUrls()), has(func(m *consensusv1.Member) bool { return ours(m.GetPeerUrls()) }):
		return true // each was configured with the other's address
	case to.holder.ID == 0:
		// It began with this cluster's data. A restore with other members changes the cluster ID.
		return sameID && theirs.GetOrigin() != peerv1.Origin_ORIGIN_EMPTY || beganFromTheirs(own, theirs)
	}
	// It has taken the place of a member.
	return sameID || has(func(m *consensusv1.Member) bool {
		return m.GetId() == theirs.GetMemberId() && slices.Contains(m.GetPeerUrls(), to.url) && (m.GetName() == to.holder.Name || !to.holder.HasRun())
	})
}

// beganFromTheirs reports whether this member's cluster began from the other's generation, or both from the same one.
// The reverse does not count: a test system that was restored at a retired address must not make the original unhealthy.
func beganFromTheirs(own, theirs *peerv1.InspectResponse) bool {
	origin := own.GetPredecessor()
	return origin != 0 && (origin == theirs.GetGeneration() || origin == theirs.GetPredecessor())
}

func summarize(table map[string]*occupant, k *MembershipReconciler) (f Findings) {
	led := map[uint64]bool{} // the members of forks that have a leader
	removed, contested := false, false
	for _, url := range slices.Sorted(maps.Keys(table)) {
		if o := table[url]; o.relation == fork {
			if f.Conflict == "" {
				f.Conflict = DescribeConflict(url, o.theirs, k.Describe())
			}
			if o.theirs.GetLeader() != 0 {
				led[o.theirs.GetMemberId()] = true
				removed, contested = removed || o.removedUs, contested || !o.defers
			}
		} else if o.relation == unrelated {
			f.Stranger = cmp.Or(f.Stranger, o.warning())
		}
	}
	forked := func(url string) bool { return table[url] != nil && table[url].relation == fork }
	_, own := member.CountVoters(k.Tracker.Views.Members().Members(), func(m member.Member) bool {
		return !slices.ContainsFunc(m.PeerURLs, forked)
	})
	f.Outnumbered = removed || contested && len(led) >= own
	return f
}

func (o *occupant) warning() string {
	text := fmt.Sprintf("an unrelated cluster (%016x) answers at %s", o.theirs.GetClusterId(), o.url)
	if o.holder.ID != 0 {
		return fmt.Sprintf("%s, the URL of member %x: check where that address leads, or run `holdfast ctl member update`", text, o.holder.ID)
	}
	return text + ", which is no member's URL: remove it from --initial-cluster"
}
