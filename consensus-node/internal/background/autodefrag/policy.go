package autodefrag

import (
	"cmp"
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Threshold is how much of the file must be free. Both limits must be reached.
type Threshold struct {
	Percent, Bytes int64
}

// reached reports whether enough of the file is free. The threshold is lower for a member that cannot take writes
// until its file shrinks.
func (t Threshold) reached(s Storage) bool {
	const urgentPercent, urgentBytes = 10, 1 << 20
	if s.Urgent {
		t = Threshold{Percent: min(t.Percent, urgentPercent), Bytes: min(t.Bytes, urgentBytes)}
	}
	free := s.Size - s.InUse
	return free > 0 && free >= t.Bytes && free*100 >= s.Size*t.Percent
}

// reply is another member's answer.
type reply struct {
	member member.Member
	state  *peerv1.StorageState
	err    error
}

// obstacle returns why the member with the state self must wait, or "" if it may start.
func obstacle(self *peerv1.StorageState, others []reply) string {
	if !self.GetCurrent() && !self.GetFaulty() {
		return "this member has not caught up with a leader"
	}
	for _, other := range others {
		var reason string
		switch voter, state := !other.member.Learner, other.state; {
		case other.err != nil && voter:
			reason = "does not answer"
		case other.err != nil:
		case state.GetClaimed():
			reason = "is defragmenting"
		case voter && !self.GetFaulty() && (state.GetFaulty() || !state.GetCurrent()):
			reason = "is not healthy"
		case state.GetWanted() && (state.GetCurrent() || state.GetFaulty()) && precedes(state, self):
			reason = "goes first in the defragmentation order"
		}
		if reason != "" {
			return fmt.Sprintf("member %x %s", other.member.ID, reason)
		}
	}
	return ""
}

// precedes reports whether a defragments before b if both want to.
func precedes(a, b *peerv1.StorageState) bool {
	rank := func(s *peerv1.StorageState) int {
		switch {
		case s.GetFaulty() && !s.GetLeader():
			return 0
		case s.GetFaulty():
			return 1
		case !s.GetLeader():
			return 2
		}
		return 3
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.GetMemberId(), b.GetMemberId())) < 0
}
