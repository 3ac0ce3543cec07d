package writeguard

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
)

// RaiseNoSpace proposes this member's NOSPACE alarm, unless it is already raised, and calls done with
// the outcome. Concurrent callers share one proposal. This node must be the leader.
func (g *Guard) RaiseNoSpace(done func(error)) {
	g.overQuota.Add(1)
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
	g.Packer.Submit(propose.Write{
		Command: apply.AlarmCommand(apply.AutomaticRequest(pb.AlarmRequest_ACTIVATE, g.MemberID)),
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

// OverQuota returns the number of writes that this member has refused because they exceeded its quota.
func (g *Guard) OverQuota() uint64 { return g.overQuota.Load() }

var errNotAutomatic = status.Error(codes.FailedPrecondition,
	"holdfast: the leader cannot confirm that the cluster has raised the alarm by itself")

// SubmitAlarm queues the command of an alarm request. It refuses the cluster's own request to clear an alarm if a
// client has raised that alarm, or may be about to. Apply cannot check that, because it must have the same effect
// as in earlier releases.
func (g *Guard) SubmitAlarm(write propose.Write) {
	request := &pb.AlarmRequest{}
	_ = proto.Unmarshal(write.Command.GetAlarm(), request) // apply refuses a malformed request
	done, automatic := write.Done, apply.IsAutomatic(request)

	g.alarmOrder.Lock()
	defer g.alarmOrder.Unlock()
	switch action := request.GetAction(); {
	case action == pb.AlarmRequest_ACTIVATE && !automatic:
		g.clientAlarms.Add(1)
		write.Done = func(outcome propose.Outcome) {
			g.clientAlarms.Add(-1)
			done(outcome)
		}
	case action == pb.AlarmRequest_DEACTIVATE && automatic:
		// A request ends after its state is published, so the count is read first.
		raising := g.clientAlarms.Load() > 0
		state, alarm := g.Node.State(), apply.Alarm{Member: request.GetMemberID(), Type: request.GetAlarm()}
		if raising || state == nil || !state.AutomaticAlarms.Holds(alarm) {
			done(propose.Outcome{Err: errNotAutomatic})
			return
		}
		write.Term = state.Term // a new leader may not have applied a client's request yet
	}
	g.Packer.Submit(write)
}
