package background

import (
	"context"
	"log/slog"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// QuotaAlarm raises the NOSPACE alarm of a follower whose own database has reached the quota. On the
// leader, the first write that the quota refuses raises it.
type QuotaAlarm struct {
	MemberID uint64
	// Full reports whether the database has reached the quota.
	Full   func() bool
	Node   *node.Node
	Raft   *raftnode.Node
	Client peers.Client
	Log    *slog.Logger
}

// Run checks the quota until ctx ends.
func (q QuotaAlarm) Run(ctx context.Context) error {
	ticker := clock.Boottime{}.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		// Skip a member that is low on disk space or damaged: its database size may be out of date.
		if leader := q.Raft.Status().Leader; leader != q.MemberID && q.Full() && q.Raft.Fault() == nil {
			q.raise(ctx, leader)
		}
		select {
		case <-ticker.C():
		case <-ctx.Done():
			return nil
		}
	}
}

func (q QuotaAlarm) raise(ctx context.Context, leaderID uint64) {
	if q.Node.Alarms().Holds(apply.Alarm{Member: q.MemberID, Type: pb.AlarmType_NOSPACE}) {
		return
	}
	ctx, cancel := q.Client.Within(ctx, peers.QueryTimeout)
	defer cancel()
	// A member that is catching up may not know of the compaction that has made space.
	if q.Node.Readable(ctx) != nil || !q.Full() {
		return
	}
	leader, _ := q.Node.Members().Get(leaderID)
	request := &pb.AlarmRequest{MemberID: q.MemberID, Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}
	if err := q.Client.Alarm(ctx, leader, request); err != nil {
		q.Log.Warn("failed to raise the NOSPACE alarm; will retry", "error", err)
	}
}
