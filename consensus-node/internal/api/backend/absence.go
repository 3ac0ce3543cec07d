package backend

import "context"

// Absence reports whether a majority may be working without this member; peers.Absence implements it.
type Absence interface {
	// LeftOut reports whether the member must serve no keys or snapshots that a leader has not confirmed.
	LeftOut() bool
	Refresh(context.Context)
}
