package backend

import "context"

// Absence reports whether a majority may be working without this member; peers.Absence implements it.
type Absence interface {
	LeftOut() bool
	Refresh(context.Context)
}

// LeftOutProblem describes a member for which LeftOut is true.
const LeftOutProblem = "holdfast: this member has not joined its cluster since it started, " +
	"and the others may be working without it"

// LeftOut reports whether the member must serve no keys or snapshots that a leader has not confirmed.
func (b *Backend) LeftOut() bool { return b.Absence != nil && b.Absence.LeftOut() }
