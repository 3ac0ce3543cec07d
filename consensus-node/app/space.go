package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/edge"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/grpcclient"
)

// runQuota raises the NOSPACE alarm of a follower whose own database has reached the quota. On the
// leader the first write that the quota refuses raises it.
func (n *Node) runQuota(ctx context.Context) error {
	n.cfg.Space.warn(n.log)
	ticker := clock.Boottime{}.NewTicker(spaceInterval)
	defer ticker.Stop()
	for {
		if n.raft.Status().Leader != n.memberID && n.space.Full() && n.raft.Fault() == nil { // else its size may be out of date
			n.raiseNoSpace(ctx)
		}
		select {
		case <-ticker.C():
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *Node) raiseNoSpace(ctx context.Context) {
	if n.server.NoSpaceRaised() {
		return
	}
	const patience = 2 * time.Second
	bounded, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var err error
	if n.raft.Status().Leader == n.memberID {
		err = n.server.RaiseNoSpace(bounded)
	} else {
		err = n.askLeader(bounded, consensusv1.Method_METHOD_ALARM, edge.NoSpaceRequest(n.memberID))
	}
	if err != nil {
		n.log.Warn("the NOSPACE alarm is not raised yet", "error", err)
	}
}

// askLeader makes one client call to the leader, as a proxy does. The response is dropped.
func (n *Node) askLeader(ctx context.Context, method consensusv1.Method, request proto.Message) error {
	view, err := n.machine.Current()
	if err != nil {
		return err
	}
	leader, known := view.Members.Get(n.raft.Status().Leader)
	view.Release()
	if !known {
		return errors.New("no leader to ask")
	}
	endpoints := hostPorts(leader.PeerURLs)
	conn, err := grpcclient.Dial(grpcclient.Config{}, endpoints...)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithCancel(ctx) // which ends the stream
	defer cancel()
	stream, err := consensusv1.NewConsensusClient(conn).Calls(ctx)
	if err != nil {
		return err
	}
	data, err := proto.Marshal(request)
	if err != nil {
		return fmt.Errorf("encoding a call: %w", err)
	}
	err = stream.Send(&consensusv1.CallBatch{
		Hello: &consensusv1.Hello{Version: edge.ProtocolVersion, Name: n.cfg.Name, ClusterId: n.clusterID},
		Calls: []*consensusv1.Call{{Id: 1, Method: method, Request: data}},
	})
	if err != nil {
		return err
	}
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, answer := range batch.GetAnswers() {
			if answer.GetCode() != 0 {
				return status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
			}
			return nil
		}
	}
}
