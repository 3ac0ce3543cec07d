package fitness

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Prospect says how well a voter would work as the leader.
type Prospect struct {
	// Sync is how long the logs of the fastest quorum that it reaches take to sync, its own included. SyncWithSpace is
	// the same without the voters that have a storage fault. Both are math.MaxInt64 if there is no such quorum.
	Sync, SyncWithSpace time.Duration
	// Degraded and Yielding are from its Status.
	Degraded, Yielding bool
}

// A quorum is slow if it takes slowFrom to sync. Two quorums are alike if they differ by less than alikeWithin, which
// is at most half of that, so that a leader never gets back what it has given away.
const (
	slowFrom    = timing.T
	alikeWithin = slowFrom / 2
)

// GivesWayTo reports whether a leader with this Status and the Prospect own should hand over to another voter, which
// has no storage fault. A transfer ends the leader's term even if the other voter then gets no quorum. So every reason
// to hand over needs evidence that the other would work.
func (s Status) GivesWayTo(own, other Prospect, model timing.Model) bool {
	faster := func(own, other time.Duration) bool {
		return own >= model.Of(slowFrom) && other < own/2 && other < model.Request()
	}
	works := other.Sync < model.Request()
	// If the leader can commit no put in time, a quorum that can only take deletions is better too.
	fasterQuorum := faster(own.SyncWithSpace, other.SyncWithSpace) ||
		own.SyncWithSpace >= model.Request() && faster(own.Sync, other.Sync)
	switch {
	case other.Yielding && own.Sync < model.Request():
		// Its backlog may be a database that hangs. And if entries take long to apply everywhere, all have a backlog.
		return false
	case s.Fault != nil && works, s.Blocked && works:
		return true
	case (s.Hung || s.stuck()) && fasterQuorum:
		return true
	}
	// Leadership would go round in circles if it passed between degraded members.
	return s.Degraded && !other.Degraded && other.Matches(own, model)
}

// Matches reports whether a voter with this Prospect could commit any write, about as fast as the leader. Only such a
// voter takes over from a leader that works.
func (p Prospect) Matches(leader Prospect, model timing.Model) bool {
	return p.SyncWithSpace < model.Request() && p.SyncWithSpace-model.Of(alikeWithin) < leader.SyncWithSpace
}
