// Package quorum counts the failures that a cluster survives, from the links between its voters.
//
// Writes are certain to continue only if a quorum of voters are all linked to each other. One voter that is linked
// to enough others does not suffice, because it cannot win an election if its log is shorter than theirs.
package quorum

import (
	"maps"
	"slices"
)

// Links has an entry for each working voter, by member ID. The keys of an entry are the members to which that voter
// has connected, as in statusv1.DescribeResponse.RoundTripUs. A link works if both ends have connected.
type Links map[uint64]map[uint64]uint64

// Link is the connection that one member dials to another.
type Link struct{ From, To uint64 }

// Of returns how many of the voters a write needs.
func Of(voters int) int { return voters/2 + 1 }

// Missing returns the connections that are missing between the working voters, sorted.
func (l Links) Missing() (missing []Link) {
	ids := slices.Sorted(maps.Keys(l))
	for _, from := range ids {
		for _, to := range ids {
			if _, connected := l[from][to]; !connected && from != to {
				missing = append(missing, Link{from, to})
			}
		}
	}
	return missing
}

// Spare returns how many of the working voters may fail, whichever they are, so that a quorum of the cluster's
// voters is still linked. It is negative if no quorum is linked now.
func (l Links) Spare(voters int) int {
	ids, missing := slices.Collect(maps.Keys(l)), l.Missing()
	if len(missing) == 0 {
		return len(ids) - Of(voters)
	}
	spare := -1
	for survives(nil, ids, spare+1, func(left []uint64) bool { return mostLinked(left, missing) >= Of(voters) }) {
		spare++
	}
	return spare
}

// survives reports whether works holds for the kept voters and the rest, after any of the rest have failed.
func survives(kept, rest []uint64, failures int, works func(left []uint64) bool) bool {
	if failures == 0 {
		return works(slices.Concat(kept, rest))
	}
	for i := range rest {
		if !survives(slices.Concat(kept, rest[:i]), rest[i+1:], failures-1, works) {
			return false
		}
	}
	return true
}

// mostLinked returns the size of the largest group of the voters that lacks no connection.
func mostLinked(voters []uint64, missing []Link) int {
	without := func(id uint64) []uint64 {
		return slices.DeleteFunc(slices.Clone(voters), func(other uint64) bool { return other == id })
	}
	for i, link := range missing {
		if slices.Contains(voters, link.From) && slices.Contains(voters, link.To) {
			return max(mostLinked(without(link.From), missing[i+1:]), mostLinked(without(link.To), missing[i+1:]))
		}
	}
	return len(voters)
}
