package runninghash

import "slices"

// Comparison is the latest result for one member that answers.
type Comparison struct {
	// DiffersAt is the result of Record.Differs.
	DiffersAt uint64
	// Unchecked is set for a member of a release that keeps no record. It is on neither side.
	Unchecked bool
	// AgreesWith are the members in which that member has found no difference.
	AgreesWith []uint64
}

// Verdict says whether a member may serve.
type Verdict uint8

const (
	// Sound means that no voter differs from the member, or that a majority agrees with it.
	Sound Verdict = iota
	// Disputed means that a voter differs, and neither side is known to have a majority.
	Disputed
	// Outvoted means that a majority of the voters agree with each other and differ from the member.
	Outvoted
)

// Judge returns the verdict on the member self, and the voters that differ from it.
//
// A member that lags behind a fork agrees with both sides. So only voters that self has found to differ count
// against it, and two sides cannot both be outvoted.
func Judge(self uint64, voters []uint64, others map[uint64]Comparison) (_ Verdict, differing []uint64) {
	agreeing := 0
	for _, id := range voters {
		if other, answers := others[id]; other.DiffersAt != 0 {
			differing = append(differing, id)
		} else if answers && !other.Unchecked || id == self {
			agreeing++
		}
	}
	for _, id := range differing {
		side := slices.DeleteFunc(slices.Clone(differing), func(ally uint64) bool { return ally != id && !slices.Contains(others[id].AgreesWith, ally) })
		if len(side) > len(voters)/2 {
			return Outvoted, side
		}
	}
	if len(differing) > 0 && agreeing <= len(voters)/2 {
		return Disputed, differing
	}
	return Sound, differing
}
