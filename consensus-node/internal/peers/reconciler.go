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
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

// MembershipReconciler is a running member's side of --auto-membership. It compares the member's
// entry in the member list with the member's state, and asks the leader to correct the entry. With
// or without that flag, it also describes the member to the processes that inspect it.
type MembershipReconciler struct {
	Tracker *Tracker
	Token   string
	Replica bool
	// Listed is --initial-cluster, and FlagURLs --initial-advertise-peer-urls, or nil if that is not set.
	Listed   config.Cluster
	FlagURLs []string
	// RunID is a random number that distinguishes this process from any other with the same data.
	// Founders are as in datadir.JoinState.
	RunID       uint64
	Founders    []uint64
	RunningHash *node.RunningHash
	// Readable waits until the member can serve a linearizable read.
	Readable func(context.Context) error
	// Reconcile serves a request when this member is the leader.
	Reconcile func(context.Context, *peerv1.ReconcileRequest) *peerv1.ReconcileResponse
	// RecordRole stores datadir.JoinState.Learner.
	RecordRole func(learner bool) error

	current bool  // the member has served a linearizable read in this run
	role    *bool // the latest argument of RecordRole
	placed  bool  // the list has had FlagURLs in this run; a later update by an operator stands
	settled atomic.Bool
}

// Settled reports whether the member has had current data in this run, and awaits no automatic promotion.
func (r *MembershipReconciler) Settled() bool { return r.settled.Load() }

// StaysLearner reports whether the member never asks for its promotion: it is a replica, or did not
// join automatically.
func (r *MembershipReconciler) StaysLearner() bool {
	return r.Replica || !automember.Automatic(r.Tracker.Self.GetId())
}

// Describe returns the member's answer to Inspect.
func (r *MembershipReconciler) Describe() *peerv1.InspectResponse {
	t := r.Tracker
	status := t.Raft.Status()
	response := &peerv1.InspectResponse{
		Ticket: r.RunID, Founders: r.Founders, ClusterId: t.Disk.ClusterID, MemberId: status.ID,
		Term: status.Term, Leader: status.Leader, Faulty: t.Raft.Fault() != nil, Origin: r.RunningHash.Origin(),
	}
	response.Revision, _ = t.Views.Revisions()
	if state := t.Views.State(); state != nil && state.GenerationPending() {
		response.Predecessor = t.Disk.Predecessor
	} else if state != nil {
		if _, listed := state.Members.Get(status.ID); listed { // otherwise it may be replaying an earlier generation
			leader, _ := state.Members.Get(status.Leader)
			response.Generation, response.LeaderUrls = state.Generation(), t.Client.URLsOf(leader)
			if response.GetGeneration() != 0 { // a predecessor without a generation means that it is pending
				response.Predecessor = t.Disk.Predecessor
			}
		}
	}
	return response
}

// Generation returns the value of ReconcileRequest.Generation. A restored member that has not had a leader is
// newer than every running generation.
func (r *MembershipReconciler) Generation() uint64 {
	if state := r.Tracker.Views.State(); state != nil && state.GenerationPending() && r.Tracker.Disk.Predecessor != nil {
		return math.MaxUint64
	}
	return r.Tracker.Views.Generation()
}

// Run checks the member's entry about once a second, and asks the leader to
//
//   - remove the member if its database is damaged,
//   - update its peer URLs if the flags name others,
//   - confirm that it is still a member, until it has served a linearizable read, or
//   - promote it if it is a learner that joined automatically and is not a replica.
//
// It repeats a request until the leader has carried it out, and returns nil when ctx ends.
func (r *MembershipReconciler) Run(ctx context.Context) error {
	t := r.Tracker
	for _, m := range t.Views.Members().Members() { // members that moved together know each other only from the flag
		announced := t.Addresses.Of(member.Member{ID: m.ID})
		if urls := r.Listed.Strings(m.Name); len(announced) == 0 && !slices.Equal(urls, m.PeerURLs) {
			t.Addresses.Announce(m.ID, urls)
		}
	}
	waiting, last := Waiting{Log: t.Log, Message: "waiting for a change of the member list"}, automember.None
	for {
		goal, pause := r.observe(ctx).Goal(), clock.Next(time.Second)
		if goal != last {
			waiting.Reset()
		}
		if last = goal; goal != automember.None {
			pause = r.request(ctx, goal, &waiting)
		}
		if clock.Pause(ctx, pause) != nil {
			return nil //nolint:nilerr // shutdown
		}
	}
}

func (r *MembershipReconciler) observe(ctx context.Context) automember.Self {
	t := r.Tracker
	if !r.current {
		bounded, cancel := t.Client.Within(ctx, QueryTimeout)
		r.current = r.Readable(bounded) == nil
		cancel()
	}
	m, listed := t.Views.Members().Get(t.Self.GetId())
	self := automember.Self{Current: r.current, Voter: listed && !m.Learner, Damaged: t.Disk.Store.Damage() != nil, StaysLearner: r.StaysLearner()}
	if self.Current && (self.Voter || listed && self.StaysLearner) {
		r.settled.Store(true)
	}
	if learner := m.Learner && !automember.Automatic(m.ID); listed && (r.role == nil || *r.role != learner) {
		r.role = &learner
		if err := r.RecordRole(learner); err != nil {
			t.Log.Warn("failed to record this member's role, which decides whether it rejoins after a removal", "error", err)
		}
	}
	if listed && !r.placed {
		self.Moved = r.FlagURLs != nil && !config.SameURLs(ctx, m.PeerURLs, r.FlagURLs)
		r.placed = !self.Moved && r.current
	}
	return self
}

// request sends a goal to the leader once, and returns the pause before the next check.
func (r *MembershipReconciler) request(ctx context.Context, goal peerv1.ReconcileGoal, waiting *Waiting) time.Duration {
	const applyDelay = 10 * time.Millisecond
	t := r.Tracker
	response := r.ask(ctx, &peerv1.ReconcileRequest{
		Goal: goal, Token: r.Token, Name: t.Self.GetName(), PeerUrls: r.FlagURLs,
		Ticket: r.RunID, MemberId: t.Self.GetId(), Generation: r.Generation(),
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

func (r *MembershipReconciler) ask(ctx context.Context, request *peerv1.ReconcileRequest) *peerv1.ReconcileResponse {
	t, own := r.Tracker, r.Describe()
	switch {
	case own.GetLeader() == own.GetMemberId():
		return r.Reconcile(ctx, request)
	case len(own.GetLeaderUrls()) > 0:
		return t.Client.Reconcile(ctx, own.GetLeaderUrls(), request)
	}
	reports := t.Client.Inspect(ctx, r.Listed.PeerURLs(t.Self.GetName()))
	maps.DeleteFunc(reports, func(_ string, report automember.Report) bool { return report.GetClusterId() != own.GetClusterId() })
	leader, wait := reports.Leader()
	if leader == nil {
		return &peerv1.ReconcileResponse{Wait: wait}
	}
	return t.Client.Reconcile(ctx, leader.GetLeaderUrls(), request)
}
