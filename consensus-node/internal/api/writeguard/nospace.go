package writeguard

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
)

// RaiseNoSpace proposes this member's NOSPACE alarm, unless it is already raised, and calls done with
// the outcome. Concurrent callers share one proposal. This node must be the leader.
func (g *Guard) RaiseNoSpace(done func(error)) {
	if g.Node.Alarms().Holds(apply.Alarm{Member: g.MemberID, Type: pb.AlarmType_NOSPACE}) {
		done(nil)
		return
	}
	g.mu.Lock()
	g.waiting = append(g.waiting, done)
	first := len(g.waiting) == 1
	g.mu.Unlock()
	if !first {
		return
	}
	request := &pb.AlarmRequest{MemberID: g.MemberID, Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}
	g.Packer.Submit(propose.Write{
		Command: apply.AlarmCommand(request),
		Done:    func(outcome propose.Outcome) { g.raised(outcome.Err) },
	})
}

func (g *Guard) raised(err error) {
	g.mu.Lock()
	waiting := g.waiting
	g.waiting = nil
	g.mu.Unlock()
	for _, done := range waiting {
		done(err)
	}
}
