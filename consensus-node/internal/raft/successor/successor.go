// Package successor decides which voter should lead next, whatever the reason for the change.
//
// It is a pure core, and its result is advice: Raft alone decides who may lead.
package successor

import (
	"cmp"
	"slices"
	"time"
)

// A voter is as near to a quorum as the nearest one if its distance is at most a quarter and nearMargin longer.
const nearMargin = 2 * time.Millisecond

// Voter describes one voter of the cluster that the successor will lead.
type Voter struct {
	ID uint64
	// Candidate is set if the caller allows it to be the successor. The others only count in quorums.
	Candidate bool
	// Unwell is set if it is degraded, faulty, silent or leaving, so that commits should not wait for it.
	Unwell bool
	// Behind is set if its log lags. Match is the last index in that log, or 0 if the caller does not know.
	Behind bool
	Match  uint64
	// Priority is the operator's preference. The higher one wins.
	Priority int64
}

// RoundTrip returns the round trip between two voters, or 0 if it is unknown.
type RoundTrip func(a, b uint64) time.Duration

// Rank returns the candidates, best first, and how many of them are as good as the first. It prefers, in this order,
// one that is healthy, is caught up, has a higher priority, and is nearest to a quorum. The longer log and then the
// lower ID break ties.
func Rank(voters []Voter, trip RoundTrip) (order []uint64, best int) {
	left := slices.DeleteFunc(slices.Clone(voters), func(v Voter) bool { return !v.Candidate })
	distances := make(map[uint64]time.Duration, len(left))
	for _, v := range left {
		distances[v.ID] = distance(v.ID, voters, trip)
	}
	slices.SortFunc(left, func(a, b Voter) int { return cmp.Or(compare(a, b), cmp.Compare(distances[a.ID], distances[b.ID])) })
	for len(left) > 0 {
		equals, near := 1, distances[left[0].ID]*5/4+nearMargin
		for equals < len(left) && compare(left[0], left[equals]) == 0 && distances[left[equals].ID] <= near {
			equals++
		}
		slices.SortFunc(left[:equals], func(a, b Voter) int { return cmp.Or(cmp.Compare(b.Match, a.Match), cmp.Compare(a.ID, b.ID)) })
		for _, v := range left[:equals] {
			order = append(order, v.ID)
		}
		left, best = left[equals:], cmp.Or(best, equals)
	}
	return order, best
}

// compare orders voters by the criteria that outweigh distance.
func compare(a, b Voter) int {
	return cmp.Or(falseFirst(a.Unwell, b.Unwell), falseFirst(a.Behind, b.Behind), cmp.Compare(b.Priority, a.Priority))
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// distance returns the round trip of a commit under leader id. It is the mean of that without the unwell voters and
// that with them, because leadership stays where it is when they have recovered.
func distance(id uint64, voters []Voter, trip RoundTrip) time.Duration {
	var all, well []time.Duration
	for _, v := range voters {
		if v.ID == id {
			continue
		}
		all = append(all, trip(id, v.ID))
		if !v.Unwell {
			well = append(well, all[len(all)-1])
		}
	}
	needed := len(voters) / 2
	if needed == 0 {
		return 0
	}
	slices.Sort(all)
	slices.Sort(well)
	if len(well) < needed {
		return all[needed-1]
	}
	return (all[needed-1] + well[needed-1]) / 2
}
