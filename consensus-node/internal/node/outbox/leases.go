package outbox

import (
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Leases filters one cursor's messages for a subscriber that needs only leases, so that it is not woken by
// every put. It immediately forwards resets and every message that advances the lease sequence number, and
// forwards the current number and revision at least every HeartbeatInterval while messages arrive. Once it has
// repeated the same state restAfter times, it forwards only every restEvery-th heartbeat. It is not safe for concurrent use.
type Leases struct {
	sentAt  time.Time
	state   leaseState
	repeats int
}

// A lease-service of any release takes a second without a message for a failure, so one may still be lost.
const restAfter, restEvery = 10, 4

// leaseState is the content of a heartbeat to a lease-service.
type leaseState struct {
	head                   int64
	sequence, term, leader uint64
}

// Of returns the message to send for m, or nil if there is none. It does not modify m.
func (l *Leases) Of(m *feedv1.Message, now time.Time) *feedv1.Message {
	// Use half the interval, so that a slightly early heartbeat is not dropped and the gap doubled.
	due := now.Sub(l.sentAt) >= HeartbeatInterval/2
	if state := (leaseState{m.GetHeadRevision(), m.GetLeaseSequence(), m.GetTerm(), m.GetLeader()}); state != l.state {
		l.state, l.repeats = state, 0
	} else if l.repeats++; l.repeats > restAfter && l.repeats%restEvery != 0 {
		due = false
	}
	if !due && !m.GetReset_() && m.GetLeaseSequence() == m.GetPreviousLeaseSequence() {
		return nil
	}
	l.sentAt = now
	return &feedv1.Message{
		Version: m.GetVersion(), ClusterId: m.GetClusterId(), Publisher: m.GetPublisher(), PublisherRun: m.GetPublisherRun(), Lineage: m.Lineage,
		Term: m.GetTerm(), HeadRevision: m.GetHeadRevision(), CompactRevision: m.GetCompactRevision(),
		LeaseSequence: m.GetLeaseSequence(), HasLeader: m.GetHasLeader(), Leader: m.GetLeader(), Reset_: m.GetReset_(),
		PreviousRevision: m.GetLastRevision(), LastRevision: m.GetLastRevision(),
		PreviousLeaseSequence: m.GetPreviousLeaseSequence(), LeaseChanges: m.GetLeaseChanges(),
	}
}

// Keys filters lease changes out of one cursor's messages, so that they do not wake a subscriber
// that needs only keys. It is not safe for concurrent use.
type Keys struct{ sentAt time.Time }

// Of returns the message to send for m, or nil if there is none. It does not modify m. While
// messages arrive, it forwards the current revision and sequence at least every HeartbeatInterval.
func (k *Keys) Of(m *feedv1.Message, now time.Time) *feedv1.Message {
	due := now.Sub(k.sentAt) >= HeartbeatInterval/2
	leases := m.GetLeaseSequence() != m.GetPreviousLeaseSequence()
	if leases && !due && !m.GetReset_() && m.GetLastRevision() == m.GetPreviousRevision() {
		return nil
	}
	k.sentAt = now
	if !leases {
		return m
	}
	return &feedv1.Message{
		Version: m.GetVersion(), ClusterId: m.GetClusterId(), Publisher: m.GetPublisher(), PublisherRun: m.GetPublisherRun(), Lineage: m.Lineage,
		Term: m.GetTerm(), HeadRevision: m.GetHeadRevision(), CompactRevision: m.GetCompactRevision(),
		LeaseSequence: m.GetLeaseSequence(), HasLeader: m.GetHasLeader(), Leader: m.GetLeader(), Reset_: m.GetReset_(),
		PreviousRevision: m.GetPreviousRevision(), LastRevision: m.GetLastRevision(), BodyLess: m.GetBodyLess(), Revisions: m.GetRevisions(),
		PreviousLeaseSequence: m.GetLeaseSequence(), AuthVersion: m.GetAuthVersion(),
	}
}
