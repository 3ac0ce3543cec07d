// Package automember makes the decisions of --auto-membership, with which members bootstrap a
// cluster, join it and replace themselves without an operator.
//
// Only the leader changes the member list. Any other process sends it a goal, which is the result
// that the process wants, such as to join or to be promoted. It repeats that request until the goal
// is reached. There is one entry point for each role:
//
//   - [Newcomer.Decide], for a process without usable data (its directory is empty, or its member
//     is removed or damaged), returns whether to bootstrap a new cluster, to ask a leader to join,
//     or to wait.
//   - [Self.Goal], for a running member, returns the goal to send, if any.
//   - [Cluster.Decide], for the leader, returns the next single change of the member list that a
//     goal needs, or the reason why the request must wait.
//
// The main risk is a member that loses its disk and returns under its old ID, because it could then
// vote twice in one term. To prevent that, a process writes a random number, the directory ID, into
// its empty data directory. A process that joins uses the directory ID as its member ID, so a wiped
// member always returns with a new ID. The initial members instead have the IDs that etcd computes
// from the flags, which a wiped member would compute again. So they record each other's directory
// IDs at the bootstrap, and only a process with a recorded directory ID may take an initial ID.
// DESIGN.md has the full safety argument.
//
// The package does no I/O and reads no clock. The caller queries the other processes with the
// peer API's Inspect call, passes their answers in as [Reports], and carries out the one step that
// is returned. It then repeats this with fresh answers; each repetition is a round.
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

// DirID returns the directory ID for a random number: its low 40 bits, followed by their checksum.
// The checksum shows that a member with this ID joined automatically. The result is never 0.
// Messages carry it in the field ticket.
func DirID(random uint64) uint64 {
	high := random << checksumBits
	return high | hash(fmt.Sprint("ticket ", high))>>(64-checksumBits) | 1
}

// replicaBit is inverted in the checksum of a replica's directory ID.
const replicaBit = 2

// DirIDFor returns the form of a directory ID that a replica, or any other member, joins with. The
// member ID thus records the role in a way that every release stores.
func DirIDFor(dirID uint64, replica bool) uint64 {
	if dirID = DirID(dirID >> checksumBits); replica {
		return dirID ^ replicaBit
	}
	return dirID
}

// ReplicaID reports whether a member joined as a replica.
func ReplicaID(id uint64) bool { return isDirID(id ^ replicaBit) }

// Replica reports whether m joined as a replica and has not been promoted since.
func Replica(m member.Member) bool { return m.Learner && ReplicaID(m.ID) }

// Joining reports whether m is the learner of an unfinished automatic change.
func Joining(m member.Member) bool { return m.Learner && isDirID(m.ID) }

// Automatic reports whether a member got its ID from an automatic join, and not from an operator or the initial list.
func Automatic(id uint64) bool { return isDirID(id) || ReplicaID(id) }

func isDirID(id uint64) bool { return DirID(id>>checksumBits) == id }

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
