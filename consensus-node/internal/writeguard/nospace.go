package writeguard

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// NoSpaceRequest is the request that raises a member's alarm.
func NoSpaceRequest(member uint64) *pb.AlarmRequest {
	return &pb.AlarmRequest{MemberID: member, Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}
}

// NoSpaceRaised tells whether this member's NOSPACE alarm is raised, as far as this node has applied.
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

// RaiseNoSpace raises this member's NOSPACE alarm by a proposal of this node's, which must lead, and waits for it. If it is raised
// already nothing happens.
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

// StartNoSpace calls done once the alarm is raised, or could not be.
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
