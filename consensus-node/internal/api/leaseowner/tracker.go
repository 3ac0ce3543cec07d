package leaseowner

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Leases is the leader's judgement of who is alive among the lease-service instances, shared by the calls that feed it and the
// loop that acts on it.
type tracker struct {
	now func() time.Duration

	mu     sync.Mutex
	keeper *liveness.Keeper
	term   uint64 // the term in which this node leads, as far as the keeper was told, or 0
	// open is the last change of view if nobody knows what became of its proposal, and opened the term that it was decided in.
	pending     *journalv1.ViewChange
	pendingTerm uint64
	// changing holds a token from the decision on a change of view to the end of its proposal, whoever still waits for that.
	changing chan struct{}
	timeline liveness.Timeline
}

// newTracker makes it; now reads a clock that goes on while the machine sleeps.
func newTracker(now func() time.Duration) *tracker {
	return &tracker{now: now, keeper: liveness.New(), changing: make(chan struct{}, 1)}
}

// at runs f on the keeper as of the given leadership (0: this node does not lead). Whoever uses the keeper says so first: between two
// of its own terms another leader may have confirmed heartbeats that this keeper never saw, and what it heard before
// must not decide.
func (t *tracker) at(term uint64, f func(keeper *liveness.Keeper, now time.Duration)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	if term < t.term && term != 0 {
		return // asked by someone who read the leadership before it was lost and won again
	}
	if term != t.term {
		t.term = term
		t.keeper.Follow()
		if term != 0 {
			t.keeper.Lead(now)
		}
	}
	f(t.keeper, now)
}

// observe adds a state that the node has applied to the timeline.
func (t *tracker) observe(table *lease.View, hasLeader bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timeline.Observe(t.now(), table.Sequence(), table.Cluster(), hasLeader)
}

// observeCurrent adds the node's current state to the timeline.
func (t *tracker) observeCurrent(n *node.Node, hasLeader bool) {
	if view, err := n.Current(); err == nil {
		t.observe(view.Leases, hasLeader)
		view.Release()
	}
}

// page returns a page of an observed lease table, with the ages of its checkpoints.
func (t *tracker) page(table *lease.View, after int64, limit int) *consensusv1.LeaseTableResponse {
	leases, more := table.Page(after, limit)
	response := &consensusv1.LeaseTableResponse{
		Sequence: table.Sequence(), View: table.Cluster(), More: more, Leases: make([]*consensusv1.LeaseEntry, len(leases)),
	}
	for i, row := range leases {
		response.Leases[i] = &consensusv1.LeaseEntry{
			Id: row.ID, TtlS: row.TTLS, RemainingTtlS: row.RemainingTTLS, GrantedSequence: row.GrantedSequence,
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	// Milliseconds truncates, so both values get one more on the safe side.
	response.SettledInMs = new(uint32(t.timeline.SettledIn(now).Milliseconds() + 1))
	for i, row := range leases {
		if row.RemainingTTLS > 0 {
			age := t.timeline.Age(now, row.CheckpointSequence, row.RemainingTTLS >= row.TTLS)
			response.Leases[i].CheckpointAgeMs = new(age.Milliseconds() - 1)
		}
	}
	return response
}

// due gives the change of view to propose in a term, if any. One whose outcome is open is due again, whatever was heard since, until the
// view has moved on: its earlier proposal is before the later one in the log or nowhere, so the outcome of that one settles both. In
// another term it is no matter: a leader confirms nothing before it has applied what its log has of earlier terms, and the rest is lost.
func (t *tracker) due(term uint64, view *feedv1.View) (change *journalv1.ViewChange) {
	t.at(term, func(keeper *liveness.Keeper, now time.Duration) {
		if t.pendingTerm != term || t.pending.GetFromEpoch() != view.GetEpoch() {
			t.pending = nil
		}
		if change = t.pending; change == nil {
			change = keeper.Decide(now, view)
		}
	})
	return change
}

// errOutcomeUnknown refuses to confirm anybody for now.
var errOutcomeUnknown = status.Error(codes.Unavailable, "holdfast: it is not known yet what became of a change of the lease view")

// ended takes in how the proposal of a change ended that was due in a term. The error is errOutcomeUnknown, if the change may still come true.
func (t *tracker) ended(term uint64, change *journalv1.ViewChange, outcome propose.Outcome) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case outcome.Err == nil, errors.Is(outcome.Err, lease.ErrEpoch), errors.Is(outcome.Err, lease.ErrInstances):
		t.pending = nil // apply has said so
	case !outcome.NotProposed:
		t.pending, t.pendingTerm = change, term
	}
	if t.pending != nil { // by this proposal or an earlier one
		return errOutcomeUnknown
	}
	return nil
}
