// Package fitness decides what a member is fit for.
//
// Several detectors watch a member: the checks of its storage, the Raft loop, the other voters and its peers' probes.
// Each fills its fields of one [Status], and decides nothing. [Status.Judge] derives from that whether the member may
// lead, accept entries, serve reads and report ready. Raft, the topology from which services route, the health check
// and `holdfast status` all act on that result, so they cannot disagree.
//
// The package is a pure core. Safety does not depend on it: Raft alone decides who is the leader.
package fitness

import (
	"cmp"
	"errors"

	"github.com/holdfastdb/holdfast/services/process/health"
)

// Status is what the detectors know about one member. The zero value is a healthy member.
type Status struct {
	// Fault is set if its database is damaged or disputed, or its disk is low on space.
	Fault error

	// The Raft loop fills the following fields.

	// LowSpace is set once its disk has been low on space for a moment.
	LowSpace bool
	// Hung is set if a write to its log has taken 2 T, and another voter reaches a much faster quorum.
	// HungForLong is set if that write has taken 5 T.
	Hung, HungForLong bool
	// Blocked is set if it has applied none of its committed entries for 4 T.
	Blocked bool
	// Degraded is set if it is much slower than a quorum of the others, or was hung a moment ago.
	Degraded bool
	// Yielding is set if it was asked to hand over, or has a backlog to apply.
	Yielding bool
	// Leads is set if it is the leader.
	Leads bool
	// WritesRestricted is set if the leader, which may be this member, reaches no quorum that has disk space.
	WritesRestricted bool
	// WritesStalled is set if the leader, which may be this member, has been unable to commit for 2 T.
	WritesStalled bool
	// Stalled is set if it is that leader, and has applied all committed entries.
	Stalled bool

	// The following fields concern only clients. They are zero in the Status that Raft sees.

	// Joining is why it has not finished joining its cluster.
	Joining error
	// Outnumbered describes another generation of the cluster that has more of the listed peers.
	Outnumbered error
	// LeftOut is set if it has had no leader since its start, and a majority may be working without it.
	LeftOut bool
	// AwaitsAuth is set until its initial root password has taken effect.
	AwaitsAuth bool
}

// Verdict says what a member may do. Each field is nil if it may, and otherwise the reason why not.
type Verdict struct {
	// Lead concerns a member that leaves leadership to the others. It still leads if none of them can; see
	// [Status.GivesWayTo].
	Lead error
	// KeepLeading concerns a leader that has found no voter to hand over to. If it may not, it lets the followers elect
	// another, as if it had died.
	KeepLeading error
	// TakeOver concerns a transfer of leadership to the member.
	TakeOver error
	// Entries concerns the leader's appends.
	Entries error
	// Reads concerns clients' reads while another member leads.
	Reads error
	// UnconfirmedReads concerns reads of keys and snapshots that no leader has confirmed.
	UnconfirmedReads error
	// Ready concerns the health check.
	Ready error
	// Starting is set if Ready is only a step of the member's start, which may end at any moment.
	Starting bool
}

// The reasons of a Verdict, apart from the errors in the Status.
var (
	ErrHung       = errors.New("a write to the Raft log hangs")
	ErrBlocked    = errors.New("committed entries are not applied")
	ErrDegraded   = errors.New("this member is much slower than the others")
	ErrNoQuorum   = errors.New("the voters that this leader reaches cannot store writes")
	ErrLowSpace   = errors.New("a quorum with more disk space can store the entries")
	ErrAwaitsAuth = errors.New("auth is not yet enabled with the initial root password")
	ErrLeftOut    = errors.New("holdfast: this member has not joined its cluster since it started, " +
		"and the others may be working without it")
)

// Judge returns what the member may do. It does not allocate.
func (s Status) Judge() Verdict {
	unfit := cmp.Or(s.Fault, when(s.Hung, ErrHung))
	unhealthy := cmp.Or(s.Fault, s.Outnumbered, when(s.WritesStalled, health.ErrWritesStalled))
	starting := cmp.Or(s.Joining, when(s.AwaitsAuth, ErrAwaitsAuth))
	return Verdict{
		Lead:        cmp.Or(unfit, when(s.Blocked, ErrBlocked), when(s.stuck(), ErrNoQuorum), when(s.Degraded, ErrDegraded)),
		KeepLeading: when(s.HungForLong, ErrHung),
		TakeOver:    unfit,
		// While writes are restricted, the leader needs this member and sends it only what frees space.
		Entries:          when(s.LowSpace && !s.WritesRestricted, ErrLowSpace),
		Reads:            s.Fault,
		UnconfirmedReads: when(s.LeftOut, ErrLeftOut),
		Ready:            cmp.Or(unhealthy, starting),
		Starting:         unhealthy == nil && starting != nil,
	}
}

// stuck reports whether the member leads, and the voters that it reaches keep it from writing.
func (s Status) stuck() bool { return s.Leads && (s.WritesStalled || s.WritesRestricted) }

func when(condition bool, reason error) error {
	if condition {
		return reason
	}
	return nil
}
