package backend

import "context"

// Absence reports whether a majority may be working without this member; peers.Absence implements it.
type Absence interface {
	// LeftOut reports whether the member must serve no keys or snapshots that a leader has not confirmed.
	LeftOut() bool
	Refresh(context.Context)
}

// LeftOutProblem describes a member for which LeftOut is true.
const LeftOutProblem = "holdfast: this member has not joined its cluster since it started, " +
	"and the others may be working without it"
