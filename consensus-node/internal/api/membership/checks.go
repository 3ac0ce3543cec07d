package membership

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// checkChange runs etcd's checks before a change is proposed. Apply checks the remaining conditions:
// whether the member exists and whether a URL is in use.
func (m *Manager) checkChange(ctx context.Context, change *Change) error {
	state := m.backend.Node.State()
	if state == nil {
		return rpctypes.ErrGRPCStopped
	}
	list := state.Members
	if change.kind == member.Promote {
		if err := m.checkLearner(ctx, change.context.GetMemberId()); err != nil {
			return err
		}
		if learner, _ := list.Get(change.context.GetMemberId()); learner.Learner {
			if err := m.checkQuota(ctx, learner); err != nil {
				return err
			}
		}
	}
	if m.backend.Limits.StrictReconfig {
		if err := m.checkReconfig(list, change); err != nil {
			return err
		}
	}
	if change.context.GetMemberId() == 0 { // Raft gives ID 0 a special meaning
		return rpctypes.ErrGRPCMemberNotFound
	}
	if change.kind == member.Add && change.context.GetLearner() {
		return m.limitLearners(list, change, automember.Replica)
	}
	return nil
}

// limitLearners writes this member's --max-learners into a change that adds a learner beyond the first, if
// the limit allows that learner. Otherwise the change carries no limit, and apply rejects it, but only after
// the other checks, so that errors come in etcd's order. Learners that are exempt do not count.
func (m *Manager) limitLearners(list *member.List, change *Change, exempt func(member.Member) bool) error {
	learners, limit := list.Learners(), m.backend.Limits.LearnersMax
	for _, other := range list.Members() {
		if exempt(other) {
			limit = max(limit, limit+1) // the flag may be the highest value
		}
	}
	switch {
	case limit == 0:
		return rpctypes.ErrGRPCTooManyLearners
	case learners < member.LearnersMax, learners >= limit:
		return nil
	}
	change.context.LearnersMax = limit
	return nil
}

// checkReconfig rejects a change that could leave the cluster without a quorum.
func (m *Manager) checkReconfig(list *member.List, change *Change) error {
	if err := list.CheckQuorum(change.kind, change.context); err != nil {
		return err
	}
	switch change.kind {
	case member.Add:
		return m.checkHealthyToAdd(list)
	case member.Remove:
		return m.checkHealthyToRemove(list, change.context.GetMemberId())
	case member.Promote, member.Update:
	}
	return nil
}

// awaitLearner gives a learner that is not in sync a moment to catch up. One that has just started
// reports that it is ready before the leader has seen its acknowledgements.
func (m *Manager) awaitLearner(ctx context.Context, id uint64) {
	const timeout, poll = 2 * timing.T, 10 * time.Millisecond
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, min(m.backend.Limits.Timing.Of(timeout), time.Until(deadline)/2))
	defer cancel()
	for errors.Is(m.checkLearner(ctx, id), rpctypes.ErrGRPCLearnerNotReady) {
		if clock.Pause(ctx, poll) != nil {
			return
		}
	}
}

// checkLearner rejects the promotion of a member that has less than 90% of the leader's log.
func (m *Manager) checkLearner(ctx context.Context, id uint64) error {
	peers, err := m.backend.Raft.Peers(ctx)
	if err != nil {
		return err
	}
	if peers == nil {
		return &raftnode.NotLeaderError{Leader: m.backend.Raft.Status().Leader}
	}
	learner, ok := peers[id]
	if !ok {
		return rpctypes.ErrGRPCMemberNotFound
	}
	const readyShare = 0.9
	if float64(learner.Match) < readyShare*float64(peers[m.backend.MemberID].Match) {
		return rpctypes.ErrGRPCLearnerNotReady
	}
	return nil
}

// checkQuota rejects the promotion of a learner that would raise the NOSPACE alarm as soon as it votes. As in etcd, a
// learner that does not answer can be promoted.
func (m *Manager) checkQuota(ctx context.Context, learner member.Member) error {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // leave time for the change
	defer cancel()
	if reason := m.Inspect(ctx, learner.PeerURLs).OverQuota(learner); reason != "" {
		return status.Error(codes.FailedPrecondition, "holdfast: "+reason)
	}
	return nil
}

// checkHealthyToAdd rejects a new member unless the connected voters form a quorum without it. A
// cluster with a single voter may always grow.
func (m *Manager) checkHealthyToAdd(list *member.List) error {
	voters, _ := list.Voters()
	if voters > 1 && m.connected(list) < (voters+1)/2+1 {
		return rpctypes.ErrGRPCUnhealthy
	}
	return nil
}

// checkHealthyToRemove rejects the removal of a connected voter if too few others are connected. A
// disconnected voter is not part of the working quorum, so it can always be removed.
func (m *Manager) checkHealthyToRemove(list *member.List, id uint64) error {
	if peer, _ := list.Get(id); peer.Learner || id != m.backend.MemberID && m.activeSince(id).IsZero() {
		return nil
	}
	voters, _ := list.Voters()
	if m.connected(list)-1 < (voters-1)/2+1 {
		return rpctypes.ErrGRPCUnhealthy
	}
	return nil
}

// connected counts this member and the voters that have been connected for Limits.HealthInterval.
func (m *Manager) connected(list *member.List) int {
	_, connected := member.CountVoters(list.Members(), func(peer member.Member) bool {
		since := m.activeSince(peer.ID)
		return peer.ID == m.backend.MemberID || !since.IsZero() && time.Since(since) > m.backend.Limits.HealthInterval
	})
	return connected
}
