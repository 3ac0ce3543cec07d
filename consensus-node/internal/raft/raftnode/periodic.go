package raftnode

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// periodicTickMax is the longest tick at which periodic reads wait for heartbeats. The checks that make them have
// intervals that do not grow with the tick.
const periodicTickMax = 100 * time.Millisecond

// periodicMark follows the ID of a request that the leader may hold until its next tick.
const periodicMark = 'p'

// PeriodicReadIndex is [Node.ReadIndex] for checks that run on a timer. It shares the heartbeats that the leader
// sends anyway, and so takes up to one tick longer on the leader and two on another member.
func (n *Node) PeriodicReadIndex(ctx context.Context) (uint64, error) {
	return n.awaitRead(ctx, n.joinPeriodic())
}

func (n *Node) joinPeriodic() *readRound { return n.reads.join(n.cfg.Tick > periodicTickMax) }

// holds keeps m for the next tick and returns true if it is a periodic request to this leader. It replaces an earlier
// one of the same member, whose rounds the response completes too.
func (r *readRounds) holds(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgReadIndex || r.l.state != raft.StateLeader || r.n.cfg.Tick > periodicTickMax || len(m.GetEntries()) != 1 {
		return false
	}
	if id := m.GetEntries()[0].GetData(); len(id) != readIDBytes+1 || id[readIDBytes] != periodicMark {
		return false
	}
	r.held = append(slices.DeleteFunc(r.held, func(h *raftpb.Message) bool { return h.GetFrom() == m.GetFrom() }), m)
	return true
}

// release passes the periodic requests to Raft, just before its tick. If this member no longer leads, it drops
// those of the others, which retry at the new leader.
func (r *readRounds) release() {
	if r.l.state == raft.StateLeader && r.canAsk() {
		for _, m := range r.held {
			_ = r.l.raw.Step(m) // as in stepPeer
		}
		r.start(true)
	}
	r.held = nil
}

// superseded reports whether a heartbeat is followed by another to the same member. Raft sends one for each read index
// request and one for each tick, but the last confirms all earlier requests and has the latest commit index.
func superseded(m *raftpb.Message, later []*raftpb.Message) bool {
	return slices.ContainsFunc(later, func(next *raftpb.Message) bool {
		return next.GetType() == raftpb.MsgHeartbeat && next.GetTo() == m.GetTo()
	})
}
