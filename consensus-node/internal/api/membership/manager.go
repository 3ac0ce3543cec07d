// Package membership is the leader's side of a change of the member list: it adds, removes, updates
// and promotes members. A request has one of two sources:
//
//   - An operator calls etcd's Cluster API. [Manager] runs etcd's checks, which reject a change
//     that could cost the cluster its quorum, and proposes the change to Raft. It makes one change
//     at a time. On a follower it returns an error that names the leader, and the proxy repeats the
//     call there.
//   - Under --auto-membership, a process asks for a result such as its own promotion. [Auto]
//     inspects the members, lets package automember choose the next change, and proposes it.
//
// Package member holds the list itself, and checks each change again when it is applied.
package membership

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/semaphore"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Manager changes the member list, and implements the SetMember call of the Consensus service.
type Manager struct {
	// Inspect queries other members. It must be set before the first change.
	Inspect func(ctx context.Context, peerURLs []string) automember.Reports

	backend     *backend.Backend
	activeSince func(id uint64) time.Time
	changing    *semaphore.Weighted // held while a change is in progress
}

// New returns a Manager. activeSince returns the time since which a member has been connected to this
// one without interruption, or zero if it is not connected.
func New(b *backend.Backend, activeSince func(id uint64) time.Time) *Manager {
	return &Manager{backend: b, activeSince: activeSince, changing: semaphore.NewWeighted(1)}
}

// ChangeMembers makes a change and returns the answer to the call. A follower redirects the call: only
// the leader knows a learner's progress and hears from every member.
func (m *Manager) ChangeMembers(ctx context.Context, call *consensusv1.Call, change *Change) *consensusv1.Answer {
	answer := m.apply(ctx, call, change)
	if change.kind == member.Promote && !answer.GetNotProposed() {
		m.backend.Observer.Promoted(answer.GetMessage())
	}
	return answer
}

func (m *Manager) apply(ctx context.Context, call *consensusv1.Call, change *Change) *consensusv1.Answer {
	bounded, cancel := context.WithTimeout(ctx, m.backend.Timeout(call))
	defer cancel()
	if change.kind == member.Promote {
		m.awaitLearner(bounded, change.context.GetMemberId())
	}
	if m.changing.Acquire(bounded, 1) != nil { // Raft accepts one change at a time
		return m.backend.Failed(ctx, call, rpctypes.ErrGRPCTimeout)
	}
	defer m.changing.Release(1)
	if !m.backend.Leads() {
		return m.backend.Redirect(ctx, call, m.backend.Raft.Status().Leader)
	}
	if err := m.checkChange(bounded, change); err != nil {
		return m.backend.Refused(ctx, call, err)
	}
	if change.kind == member.Remove && change.context.GetMemberId() == m.backend.MemberID {
		// Transfer leadership first to avoid an election. The next leader removes this member.
		if err := m.backend.Raft.HandOverTo(bounded, func(id uint64) bool { return id != m.backend.MemberID }); err != nil {
			m.backend.Logger.Info("failed to transfer leadership before removing this member", "error", err)
		}
		if !m.backend.Leads() {
			return m.backend.Redirect(ctx, call, m.backend.Raft.Status().Leader)
		}
	}
	switch outcome := m.proposeChange(bounded, change); {
	case outcome.NotProposed:
		return m.backend.Refused(ctx, call, outcome.Err)
	case outcome.Err != nil:
		return m.backend.Failed(ctx, call, outcome.Err)
	default:
		m.backend.Logger.Info("member list changed", "change", change.kind.String(), "member", change.context.GetMemberId())
		return m.backend.Applied(call, outcome)
	}
}

// proposeChange retries the proposal until Raft accepts it. Raft rejects a change until the previous
// change, and every entry from before this node's leadership, has been applied.
func (m *Manager) proposeChange(ctx context.Context, change *Change) propose.Outcome {
	backoff := clock.Backoff{First: time.Millisecond, Max: 100 * time.Millisecond}
	for retries := 0; ; retries++ {
		outcome := m.backend.Packer.Change(ctx, func(id uint64) (raftpb.ConfChangeI, error) {
			change.context.Id = id
			return member.ConfChange(change.kind, change.context)
		})
		if !errors.Is(outcome.Err, raftnode.ErrConfChangeRefused) {
			return outcome
		}
		if clock.Pause(ctx, backoff.Delay(retries)) != nil {
			outcome.Err = rpctypes.ErrGRPCTimeout
			return outcome
		}
	}
}

// SetMember records a member's name and client URLs. The first call in a new generation also sets its number.
func (m *Manager) SetMember(ctx context.Context, self *consensusv1.Member) (*consensusv1.SetMemberResponse, error) {
	if err := m.beginGeneration(ctx); err != nil {
		return nil, err
	}
	command := &journalv1.Command{Command: &journalv1.Command_MemberAttributes{MemberAttributes: &journalv1.MemberAttributes{
		Id: self.GetId(), Name: self.GetName(), ClientUrls: self.GetClientUrls(),
	}}}
	if _, err := m.backend.ProposeAsLeader(ctx, "SetMember", command); err != nil {
		return nil, err
	}
	return &consensusv1.SetMemberResponse{}, nil
}

// beginGeneration sets the generation if it is pending.
func (m *Manager) beginGeneration(ctx context.Context) error {
	b := m.backend
	for state := b.Node.State(); state != nil && state.GenerationPending(); state = b.Node.State() {
		if !b.Leads() {
			return b.NotLeader()
		}
		view, err := b.LinearState(ctx) // a new leader may not have applied all that earlier ones committed
		if err != nil {
			return b.MapError(ctx, "SetMember", err)
		}
		pending, command := view.GenerationPending(), view.BeginGeneration(uint64(host.Now().UnixNano()))
		if !pending {
			break
		}
		if outcome, err := b.ProposeAsLeader(ctx, "SetMember", command); err != nil && !errors.Is(outcome.Err, lease.ErrEpoch) {
			return err
		}
	}
	return nil
}
