package leaseowner

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// tracker holds the leader's knowledge of which lease-service instances are alive. Heartbeats update
// it, and RunLeases acts on it.
type tracker struct {
	now func() time.Duration

	mu       sync.Mutex
	detector *liveness.Detector
	term     uint64 // the term in which the detector assumes that this node leads, or 0
	// pending is the last change of the lease-service membership if its outcome is unknown, and pendingTerm
	// the term in which it was proposed.
	pending     *journalv1.ViewChange
	pendingTerm uint64
	// proposing is set from the decision on a change until its proposal ends.
	proposing bool
	// changing holds a token from the decision on a membership change until its proposal ends, even if the
	// caller has stopped waiting.
	changing chan struct{}
	ages     liveness.Ages
}

// newTracker returns a tracker. now must read a clock that advances while the machine is suspended.
func newTracker(now func() time.Duration, model timing.Model) *tracker {
	return &tracker{now: now, detector: liveness.New(model), changing: make(chan struct{}, 1)}
}

// at calls f with the detector set to the given term, which is 0 if this node does not lead. Every use
// of the detector goes through it: between two terms of this node, another leader may have confirmed
// heartbeats that the detector never saw, so its older observations must be discarded.
func (t *tracker) at(term uint64, f func(detector *liveness.Detector, now time.Duration)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	if term < t.term && term != 0 {
		return // the caller read the term before leadership was lost and regained
	}
	if term != t.term {
		t.term = term
		t.detector.Follow()
		if term != 0 {
			t.detector.Lead(now)
		}
	}
	f(t.detector, now)
}

// observe records that the node has applied this lease table by now. The ages of lease
// checkpoints are computed from these records.
func (t *tracker) observe(table *lease.View, hasLeader bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ages.HasLeases = table.Len() > 0
	t.ages.Observe(t.now(), table.Sequence(), table.Cluster(), hasLeader)
}

// observeCurrent calls observe with the node's current lease table.
func (t *tracker) observeCurrent(n *node.Node, hasLeader bool) {
	if state := n.State(); state != nil {
		t.observe(state.Leases, hasLeader)
	}
}

// page returns a page of a lease table, with the ages of its checkpoints. The table must have been passed to
// observe.
func (t *tracker) page(table *lease.View, after int64, limit int) *consensusv1.LeaseTableResponse {
	leases, more := table.Page(after, limit)
	response := &consensusv1.LeaseTableResponse{
		Sequence: table.Sequence(), LeaseMembership: table.Cluster(),
		More: more, Leases: make([]*consensusv1.LeaseEntry, len(leases)),
	}
	for i, row := range leases {
		response.Leases[i] = &consensusv1.LeaseEntry{
			Id: row.ID, TtlS: row.TTLS, RemainingTtlS: row.RemainingTTLS, GrantedSequence: row.GrantedSequence,
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	// Milliseconds truncates, so both values are moved by 1 ms in the direction that makes leases expire
	// later.
	response.SettledInMs = new(uint32(t.ages.SettledIn(now).Milliseconds() + 1))
	for i, row := range leases {
		if row.RemainingTTLS > 0 {
			age := t.ages.Age(now, row.CheckpointSequence, row.RemainingTTLS >= row.TTLS)
			response.Leases[i].CheckpointAgeMs = new(age.Milliseconds() - 1)
		}
	}
	return response
}

// due returns the change of the lease-service membership (view) to propose in term, or nil. A change with an
// unknown outcome stays due until the membership's epoch advances, regardless of later heartbeats: its
// earlier proposal either precedes the new one in the log or is lost, so the new outcome settles both. It is
// dropped in a later term, because a leader applies all surviving entries of earlier terms before it confirms
// anything.
func (t *tracker) due(term uint64, view *feedv1.View) (change *journalv1.ViewChange) {
	t.at(term, func(detector *liveness.Detector, now time.Duration) {
		if t.pendingTerm != term || t.pending.GetFromEpoch() != view.GetEpoch() {
			t.pending = nil
		}
		if change = t.pending; change == nil {
			change = detector.Decide(now, view)
		}
		t.proposing = change != nil
	})
	return change
}

// errOutcomeUnknown rejects heartbeats while a change of the lease-service membership may still be applied.
var errOutcomeUnknown = status.Error(codes.Unavailable, "holdfast: the outcome of a lease-service membership change is not known yet")

// ended records the outcome of proposing a change. It returns errOutcomeUnknown if the change may
// still be applied.
func (t *tracker) ended(term uint64, change *journalv1.ViewChange, outcome propose.Outcome) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.proposing = false
	switch {
	case outcome.Err == nil, errors.Is(outcome.Err, lease.ErrEpoch), errors.Is(outcome.Err, lease.ErrInstances):
		t.pending = nil // apply has decided
	case !outcome.NotProposed:
		t.pending, t.pendingTerm = change, term
	}
	if t.pending != nil { // from this proposal or an earlier one
		return errOutcomeUnknown
	}
	return nil
}

// whileSteady calls f unless a change that was decided in term may still be applied. No change is decided while
// f runs. It returns what f returns, or false.
func (t *tracker) whileSteady(term uint64, f func() bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.proposing || t.pending != nil && t.pendingTerm == term {
		return false
	}
	return f()
}
