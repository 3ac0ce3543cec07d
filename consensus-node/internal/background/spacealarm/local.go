package spacealarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// Local is the [Member] of a running node.
type Local struct {
	MemberID uint64
	// RequestBytesMax is the size of the largest write.
	RequestBytesMax int64

	Node   *node.Node
	Raft   *raftnode.Node
	Guard  *writeguard.Guard
	Client peers.Client
}

func (m Local) leads() bool { return m.Raft.Status().Leader == m.MemberID }

// Clearable implements [Member].
func (m Local) Clearable() (ids []uint64) {
	state := m.Node.State()
	if state == nil {
		return nil
	}
	for _, alarm := range state.AutomaticAlarms {
		if _, listed := state.Members.Get(alarm.Member); alarm.Member == m.MemberID || !listed && m.leads() {
			ids = append(ids, alarm.Member)
		}
	}
	return ids
}

// HasRoom implements [Member].
func (m Local) HasRoom() bool {
	if m.Raft.Fault() != nil || m.Raft.WritesRestricted() {
		return false
	}
	return m.Guard.Usage().Recovered(m.Guard.Limit(), m.RequestBytesMax)
}

// OverQuota implements [Member].
func (m Local) OverQuota() uint64 { return m.Guard.OverQuota() }

// Clear implements [Member].
func (m Local) Clear(ctx context.Context, id uint64) error {
	if err := m.checkVoters(ctx); err != nil {
		return err
	}
	ctx, cancel := m.Client.Within(ctx, peers.QueryTimeout)
	defer cancel()
	// This member may be behind, and a leader of an earlier release clears any alarm.
	if err := m.Node.Readable(ctx); err != nil {
		return err
	}
	if !slices.Contains(m.Clearable(), id) || !m.HasRoom() {
		return errors.New("the alarm or the size of the database has changed meanwhile")
	}
	return m.propose(ctx, apply.AutomaticRequest(pb.AlarmRequest_DEACTIVATE, id))
}

// checkVoters returns an error if another voter would soon raise its own alarm.
func (m Local) checkVoters(ctx context.Context) error {
	if m.Guard.Limit() != m.Guard.QuotaBytes { // a standby enforces no quota
		return nil
	}
	return errors.Join(peers.AskAll(m.Node.Members().Members(), func(other member.Member) error {
		if other.Learner || other.ID == m.MemberID {
			return nil
		}
		if status, err := m.Client.Status(ctx, other); err == nil && lacksRoom(status, m.RequestBytesMax) {
			return fmt.Errorf("member %s is close to its quota of %d bytes: raise its --quota-backend-bytes, or compact",
				other.Name, status.GetDbSizeQuota())
		}
		return nil
	})...)
}

// lacksRoom reports whether the member with the status works, and is close to its quota.
func lacksRoom(status *pb.StatusResponse, requestBytesMax int64) bool {
	isFault := func(problem string) bool { return strings.HasPrefix(problem, health.MemberFaultPrefix) }
	if status.GetLeader() == 0 || slices.ContainsFunc(status.GetErrors(), isFault) {
		return false
	}
	return !quota.Usage{InUse: status.GetDbSizeInUse()}.Recovered(quota.Bytes(status.GetDbSizeQuota()), requestBytesMax)
}

// propose passes an alarm request to the leader, and waits until that has applied it.
func (m Local) propose(ctx context.Context, request *pb.AlarmRequest) error {
	if leader, _ := m.Node.Members().Get(m.Raft.Status().Leader); leader.ID != m.MemberID {
		return m.Client.Alarm(ctx, leader, request)
	}
	done := make(chan error, 1)
	m.Guard.SubmitAlarm(propose.Write{
		Command: apply.AlarmCommand(request),
		Done:    func(outcome propose.Outcome) { done <- outcome.Err },
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
