package peers

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

// Keeper is a running member's side of --auto-membership. It asks the leader to promote, move or remove the
// member.
type Keeper struct {
	Tracker *Tracker
	Token   string
	Replica bool
	// Listed is --initial-cluster, and FlagURLs --initial-advertise-peer-urls, or nil if that is not set.
	Listed   config.Cluster
	FlagURLs []string
	// Ticket identifies this run. Founders are as in datadir.Ticket.
	Ticket   uint64
	Founders []uint64
	History  *node.History
	// Readable waits until the member can serve a linearizable read.
	Readable func(context.Context) error
	// Reconcile serves a request when this member is the leader.
	Reconcile func(context.Context, *peerv1.ReconcileRequest) *peerv1.ReconcileResponse
	// RecordRole stores datadir.Ticket.Learner.
	RecordRole func(learner bool) error

	current bool
	role    *bool // the latest argument of RecordRole
	placed  bool  // the list has had FlagURLs in this run; a later update by an operator stands
	settled atomic.Bool
}

// Settled reports whether the member has had current data in this run, and awaits no automatic promotion.
func (k *Keeper) Settled() bool { return k.settled.Load() }

// StaysLearner is as in automember.Self.
func (k *Keeper) StaysLearner() bool {
	return k.Replica || !automember.Automatic(k.Tracker.Self.GetId())
}

// Describe returns the member's answer to Inspect.
func (k *Keeper) Describe() *peerv1.InspectResponse {
	t := k.Tracker
	status := t.Raft.Status()
	response := &peerv1.InspectResponse{
		Ticket: k.Ticket, Founders: k.Founders, ClusterId: t.Disk.ClusterID, MemberId: status.ID,
		Term: status.Term, Leader: status.Leader, Faulty: t.Raft.Fault() != nil, Origin: k.History.Origin(),
	}
	response.Revision, _ = t.Views.Revisions()
	if state := t.Views.State(); state != nil && state.GenerationPending() {
		response.Predecessor = t.Disk.Predecessor
	} else if state != nil {
		if _, listed := state.Members.Get(status.ID); listed { // otherwise it may be replaying an earlier generation
			leader, _ := state.Members.Get(status.Leader)
			response.Generation, response.LeaderUrls = state.Generation(), t.Client.URLsOf(leader)
		}
	}
	return response
}

// Generation returns the value of ReconcileRequest.Generation. A restored member that has not had a leader is
// newer than every running generation.
func (k *Keeper) Generation() uint64 {
	if state := k.Tracker.Views.State(); state != nil && state.GenerationPending() && k.Tracker.Disk.Predecessor != nil {
		return math.MaxUint64
	}
	return k.Tracker.Views.Generation()
}

// Run pursues the member's goals until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	t := k.Tracker
	for _, m := range t.Views.Members().Members() { // members that moved together know each other only from the flag
		announced := t.Addresses.Of(member.Member{ID: m.ID})
		if urls := k.Listed.Strings(m.Name); len(announced) == 0 && !slices.Equal(urls, m.PeerURLs) {
			t.Addresses.Announce(m.ID, urls)
		}
	}
	waiting, last := Waiting{Log: t.Log, Message: "waiting for a change of the member list"}, automember.None
	for {
		goal, pause := k.observe(ctx).Goal(), clock.Next(time.Second)
		if goal != last {
			waiting.Reset()
		}
		if last = goal; goal != automember.None {
			pause = k.pursue(ctx, goal, &waiting)
		}
		if clock.Pause(ctx, pause) != nil {
			return nil //nolint:nilerr // shutdown
		}
	}
}

func (k *Keeper) observe(ctx context.Context) automember.Self {
	t := k.Tracker
	if !k.current {
		bounded, cancel := t.Client.Within(ctx, QueryTimeout)
		k.current = k.Readable(bounded) == nil
		cancel()
	}
	m, listed := t.Views.Members().Get(t.Self.GetId())
	self := automember.Self{Current: k.current, Voter: listed && !m.Learner, Damaged: t.Disk.Store.Damage() != nil, StaysLearner: k.StaysLearner()}
	if self.Current && (self.Voter || listed && self.StaysLearner) {
		k.settled.Store(true)
	}
	if learner := m.Learner && !automember.Automatic(m.ID); listed && (k.role == nil || *k.role != learner) {
		k.role = &learner
		if err := k.RecordRole(learner); err != nil {
			t.Log.Warn("failed to record this member's role, which decides whether it rejoins after a removal", "error", err)
		}
	}
	if listed && !k.placed {
		self.Moved = k.FlagURLs != nil && !config.SameURLs(ctx, m.PeerURLs, k.FlagURLs)
		k.placed = !self.Moved && k.current
	}
	return self
}

// pursue makes one request and returns the pause before the next.
func (k *Keeper) pursue(ctx context.Context, goal peerv1.ReconcileGoal, waiting *Waiting) time.Duration {
	const applyDelay = 10 * time.Millisecond
	t := k.Tracker
	response := k.ask(ctx, &peerv1.ReconcileRequest{
		Goal: goal, Token: k.Token, Name: t.Self.GetName(), PeerUrls: k.FlagURLs,
		Ticket: k.Ticket, MemberId: t.Self.GetId(), Generation: k.Generation(),
	})
	switch {
	case response.GetRemoved():
		t.Events.Removed()
		return time.Second
	case response.GetWait() == "":
		return applyDelay
	case goal == automember.Confirm && t.Views.Lists(t.Self.GetId()): // an ordinary restart without a leader
		return applyDelay
	}
	return waiting.Note(response.GetWait())
}

func (k *Keeper) ask(ctx context.Context, request *peerv1.ReconcileRequest) *peerv1.ReconcileResponse {
	t, own := k.Tracker, k.Describe()
	switch {
	case own.GetLeader() == own.GetMemberId():
		return k.Reconcile(ctx, request)
	case len(own.GetLeaderUrls()) > 0:
		return t.Client.Reconcile(ctx, own.GetLeaderUrls(), request)
	}
	reports := t.Client.Inspect(ctx, k.Listed.PeerURLs(t.Self.GetName()))
	maps.DeleteFunc(reports, func(_ string, r automember.Report) bool { return r.GetClusterId() != own.GetClusterId() })
	leader, wait := reports.Leader()
	if leader == nil {
		return &peerv1.ReconcileResponse{Wait: wait}
	}
	return t.Client.Reconcile(ctx, leader.GetLeaderUrls(), request)
}
