// Package automember makes the decisions of --auto-membership, with which members bootstrap a
// cluster, join it and replace themselves without an operator. It has three entry points:
//
//   - [Newcomer.Decide] tells a process without usable data whether to bootstrap a new cluster, ask
//     a leader to join, or wait.
//   - [Self.Goal] tells a running member which change to ask the leader for, such as its own
//     promotion. Such a request is called a goal.
//   - [Cluster.Decide] tells the leader which single change of the member list brings a goal
//     closer, or why the request must wait.
//
// The main risk is a member that loses its disk and returns under its old ID, because it could then
// vote twice in one term. To prevent that, a process writes a random number, its ticket, into its
// empty data directory. A process that joins uses the ticket as its member ID, so a wiped member
// always returns with a new ID. DESIGN.md has the full safety argument.
//
// The package does no I/O and reads no clock. The caller queries the other processes, passes their
// answers in as [Reports], carries out the one step that is returned, and then repeats this with
// fresh answers.
package automember

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// The goals of a request; membership.proto describes them.
const (
	None    = peerv1.ReconcileGoal_RECONCILE_GOAL_UNSPECIFIED
	Join    = peerv1.ReconcileGoal_RECONCILE_GOAL_JOIN
	Release = peerv1.ReconcileGoal_RECONCILE_GOAL_RELEASE
	Confirm = peerv1.ReconcileGoal_RECONCILE_GOAL_CONFIRM
	Promote = peerv1.ReconcileGoal_RECONCILE_GOAL_PROMOTE
	Move    = peerv1.ReconcileGoal_RECONCILE_GOAL_MOVE
	Leave   = peerv1.ReconcileGoal_RECONCILE_GOAL_LEAVE
	Resize  = peerv1.ReconcileGoal_RECONCILE_GOAL_RESIZE
)

// Report is the result of inspecting one URL.
type Report struct {
	// InspectResponse is nil if there was no answer, and Problem then says why.
	*peerv1.InspectResponse
	Problem string
	// Refused means that nothing listens at the URL.
	Refused bool
}

// empty reports whether a process without data answered.
func (r Report) empty() bool { return r.GetEmpty() || r.GetPlan() != 0 }

// Reports holds one round of inspections by URL.
type Reports map[string]Report

// best returns the first answer among the URLs of one process, or else the last failure.
func (r Reports) best(urls []string) (report Report) {
	for _, url := range urls {
		if report = r[url]; report.InspectResponse != nil {
			break
		}
	}
	return report
}

const checksumBits = 24

// Ticket returns the ticket for a random number: its low 40 bits, followed by their checksum. It is never 0.
func Ticket(random uint64) uint64 {
	high := random << checksumBits
	return high | hash(fmt.Sprint("ticket ", high))>>(64-checksumBits) | 1
}

// replicaBit is inverted in the checksum of a replica's ticket.
const replicaBit = 2

// TicketFor returns the form of a ticket that a replica, or any other member, joins with. The ID thus records the
// role in a way that every release stores.
func TicketFor(ticket uint64, replica bool) uint64 {
	if ticket = Ticket(ticket >> checksumBits); replica {
		return ticket ^ replicaBit
	}
	return ticket
}

// ReplicaID reports whether a member joined as a replica.
func ReplicaID(id uint64) bool { return isTicket(id ^ replicaBit) }

// Replica reports whether m joined as a replica and has not been promoted since.
func Replica(m member.Member) bool { return m.Learner && ReplicaID(m.ID) }

// Joining reports whether m is the learner of an unfinished automatic change.
func Joining(m member.Member) bool { return m.Learner && isTicket(m.ID) }

// Automatic reports whether a member got its ID from an automatic join, and not from an operator or the initial list.
func Automatic(id uint64) bool { return isTicket(id) || ReplicaID(id) }

func isTicket(id uint64) bool { return Ticket(id>>checksumBits) == id }

func hash(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// Self is what a running member knows about itself.
type Self struct {
	// Current is set once the member has served a linearizable read in this run.
	Current bool
	// Voter is set if its applied member list has it as a voter, and Moved if under other peer URLs than its flags.
	Voter, Moved bool
	Damaged      bool
	// StaysLearner is set with --replica, and for a member that an operator added and therefore promotes.
	StaysLearner bool
}

// Goal returns what the member asks of the leader, or None. Nothing else causes an automatic promotion.
func (s Self) Goal() peerv1.ReconcileGoal {
	switch {
	case s.Damaged:
		return Leave
	case s.Moved:
		return Move
	case !s.Current: // a member that was removed before it received anything has no other way to learn that
		return Confirm
	case !s.Voter && !s.StaysLearner:
		return Promote
	}
	return None
}
