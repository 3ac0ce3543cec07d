package writeguard

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// NoSpaceRequest returns the request that raises a member's NOSPACE alarm.
func NoSpaceRequest(member uint64) *pb.AlarmRequest {
	return &pb.AlarmRequest{MemberID: member, Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}
}

// NoSpaceRaised reports whether this member's NOSPACE alarm is raised in the applied state.
func (g *Guard) NoSpaceRaised() bool {
	view, err := g.Node.Current()
	if err != nil {
		return false
	}
	defer view.Release()
	for _, alarm := range view.Alarms {
		if alarm.Type == pb.AlarmType_NOSPACE && alarm.Member == g.MemberID {
			return true
		}
	}
	return false
}

// RaiseNoSpace proposes this member's NOSPACE alarm, unless it is already raised, and waits for the
// outcome. This node must be the leader.
func (g *Guard) RaiseNoSpace(ctx context.Context) error {
	raised := make(chan error, 1)
	g.StartNoSpace(func(err error) { raised <- err })
	select {
	case err := <-raised:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// StartNoSpace is RaiseNoSpace with a callback. Concurrent callers share one proposal.
func (g *Guard) StartNoSpace(done func(error)) {
	if g.NoSpaceRaised() {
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
	request, err := proto.Marshal(NoSpaceRequest(g.MemberID))
	if err != nil {
		g.raised(err)
		return
	}
	g.Packer.Submit(propose.Write{
		Command: &journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: request}},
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
