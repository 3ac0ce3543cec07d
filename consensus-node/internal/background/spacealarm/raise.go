package spacealarm

import (
	"context"
	"log/slog"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// RaiseWhenFull raises this member's alarm whenever it is a voting follower whose database has reached the quota,
// until ctx ends. On the leader, the first write that the quota refuses raises it. No write depends on a learner.
func (m Local) RaiseWhenFull(ctx context.Context, log *slog.Logger) error {
	ticker := clock.Boottime{}.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		// Skip a member that is low on disk space or damaged: its database size may be out of date.
		if m.follows() && m.full() && m.Raft.Fault() == nil {
			if err := m.raise(ctx); err != nil {
				log.Warn("failed to raise the NOSPACE alarm; will retry", "error", err)
			}
		}
		select {
		case <-ticker.C():
		case <-ctx.Done():
			return nil
		}
	}
}

// follows reports whether another member is known to lead.
func (m Local) follows() bool {
	leader := m.Raft.Status().Leader
	return leader != 0 && leader != m.MemberID
}

func (m Local) full() bool { return !m.Raft.Status().Learner && m.Guard.Full() }

func (m Local) raise(ctx context.Context) error {
	if m.Node.Alarms().Holds(apply.Alarm{Member: m.MemberID, Type: pb.AlarmType_NOSPACE}) {
		return nil
	}
	ctx, cancel := m.Client.Within(ctx, peers.QueryTimeout)
	defer cancel()
	// A member that is catching up may not know of the compaction that has made space.
	if current := m.Node.Readable(ctx) == nil; !current || !m.full() {
		return nil
	}
	return m.propose(ctx, apply.AutomaticRequest(pb.AlarmRequest_ACTIVATE, m.MemberID))
}
