package backend

import (
	"errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
)

// MemberStatus returns all that the detectors know about this member. Every report of its health derives from that.
func (b *Backend) MemberStatus() fitness.Status {
	status := b.Raft.MemberStatus()
	status.Joining, status.LeftOut, status.AwaitsAuth = b.Joining(), b.Absence.LeftOut(), b.AwaitsAuth()
	if conflict, outnumbered := b.Conflict(); outnumbered {
		status.Outnumbered = errors.New(conflict)
	}
	return status
}

// RedirectsReads reports whether this member leaves reads to the leader. It is on the hot path, and so leaves out the
// detectors on which that does not depend.
func (b *Backend) RedirectsReads() bool { return b.Raft.MemberStatus().Judge().Reads != nil }
