package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/config"
)

// side is the answers of one cluster or generation, the most informative first.
type side []*answer

// leadership is a comparable statusv1.Leadership. Each field is 0 if it is unknown.
type leadership struct{ member, term, run uint64 }

// leadershipOf returns the working leader of an overview.
func leadershipOf(overview *statusv1.OverviewResponse) leadership {
	l := overview.GetLeadership()
	return leadership{l.GetMemberId(), l.GetTerm(), l.GetRun()}
}

// knownToDiffer compares two values for which 0 means unknown.
func knownToDiffer(a, b uint64) bool { return a != 0 && b != 0 && a != b }

// rivals reports whether the overviews show different processes as the leader, which an election also causes for
// a moment. Addresses are not compared, because each proxy may know a member by another alias.
func rivals(a, b *statusv1.OverviewResponse) bool {
	x, y := leadershipOf(a), leadershipOf(b)
	return knownToDiffer(x.member, y.member) || knownToDiffer(x.run, y.run)
}

// unrelated reports whether the overviews cannot be of one generation, whenever each was taken.
func unrelated(a, b *statusv1.OverviewResponse) bool {
	if knownToDiffer(a.GetClusterId(), b.GetClusterId()) {
		return true
	}
	if a.Generation != nil && b.Generation != nil && a.GetGeneration() != b.GetGeneration() {
		return true
	}
	// A proxy without a leader may have an arbitrarily old member list.
	return hasLeader(a) && hasLeader(b) && !slices.ContainsFunc(a.GetInstances(), func(i *statusv1.Instance) bool {
		return i.GetMemberId() != 0 &&
			slices.ContainsFunc(b.GetInstances(), func(j *statusv1.Instance) bool { return i.GetMemberId() == j.GetMemberId() })
	})
}

// admits reports whether the answer contradicts none of the side's.
func (s side) admits(a *answer) bool {
	return !slices.ContainsFunc(s, func(b *answer) bool {
		return unrelated(a.overview, b.overview) || a.steady && b.steady && rivals(a.overview, b.overview)
	})
}

// group divides the answers into sides, of which the first has the first answer. unplaced are the answers that
// say too little to choose between several sides.
func group(answers []*answer) (sides []side, unplaced side) {
	// Find the sides first, so that the place of a vague answer does not depend on the order.
	var rest []*answer
	for _, a := range answers {
		if slices.ContainsFunc(sides, func(s side) bool { return s.admits(a) }) {
			rest = append(rest, a)
		} else {
			sides = append(sides, side{a})
		}
	}
	for _, a := range rest {
		admits := func(s side) bool { return s.admits(a) }
		switch i := slices.IndexFunc(sides, admits); {
		case i < 0: // it contradicts an answer that has joined a vaguer one
			sides = append(sides, side{a})
		case slices.ContainsFunc(sides[i+1:], admits):
			unplaced = append(unplaced, a)
		default:
			sides[i] = append(sides[i], a)
		}
	}
	return sides, unplaced
}

// disagreement returns the findings for endpoints of several sides.
func disagreement(sides []side, unplaced side) []*statusv1.Finding {
	const failed = statusv1.Severity_SEVERITY_FAILED
	findings := []*statusv1.Finding{{
		Severity: failed,
		Text:     fmt.Sprintf("The endpoints belong to %d different clusters or generations, which do not share writes", len(sides)),
		NextStep: "Check --endpoints. If they should be one cluster, stop the clients, save a snapshot of each side and compare the data " +
			"before you replace any member: a later generation or a higher revision does not show which side is right.",
	}}
	for _, s := range sides {
		findings = append(findings, &statusv1.Finding{Severity: failed, Text: "At " + s.endpoints() + ": " + s.describe()})
	}
	findings[1].Text += "; the table shows this side"
	if unplaced != nil {
		findings = append(findings, &statusv1.Finding{
			Severity: statusv1.Severity_SEVERITY_WARNING, Text: "The side of these endpoints is unknown: " + unplaced.endpoints(),
		})
	}
	return findings
}

func (s side) endpoints() string {
	var addresses []string
	for _, a := range s {
		addresses = append(addresses, config.DialAddress(a.endpoint))
	}
	slices.Sort(addresses)
	return strings.Join(addresses, ", ")
}

// describe returns what an operator needs to recognize the side. It omits what no endpoint has reported.
func (s side) describe() string {
	var generation uint64
	var revision int64
	for _, a := range s {
		generation, revision = max(generation, a.overview.GetGeneration()), max(revision, a.overview.GetRevision())
	}
	overview := s[0].overview
	parts := []string{fmt.Sprintf("cluster %x", overview.GetClusterId())}
	if generation != 0 {
		parts = append(parts, "generation began "+time.Unix(0, int64(generation)).UTC().Format(time.DateTime)+" UTC")
	}
	var voters []string
	for _, i := range overview.GetInstances() {
		name := cmp.Or(i.GetName(), fmt.Sprintf("%x", i.GetMemberId()))
		if i.GetRole() == statusv1.Role_ROLE_LEADER {
			voters = append(voters, name+" (leader)")
		} else if isVoter(i) {
			voters = append(voters, name)
		}
	}
	parts = append(parts, "voters "+strings.Join(voters, ", "))
	if !hasLeader(overview) {
		parts = append(parts, "no leader")
	}
	if revision != 0 {
		parts = append(parts, fmt.Sprint("revision ", revision))
	}
	return strings.Join(parts, ", ")
}
