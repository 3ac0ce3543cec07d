package edge

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/health"
	"github.com/holdfastdb/holdfast/services/version"
)

func (s *Server) parseMaintenance(call *consensusv1.Call) (work, error) {
	switch call.GetMethod() {
	case consensusv1.Method_METHOD_FENCE:
		return work{read: s.fenceRead().encoded(s), linear: !call.GetLocal()}, nil
	case consensusv1.Method_METHOD_MEMBER_LIST:
		request, err := decode[pb.MemberListRequest](call)
		if err != nil {
			return work{}, err
		}
		if request.GetLinearizable() {
			return work{read: s.membersRead().encoded(s), linear: true}, nil
		}
		return work{read: s.caughtUp(s.membersRead()).encoded(s), long: true}, nil
	case consensusv1.Method_METHOD_STATUS:
		_, err := decode[pb.StatusRequest](call)
		return work{read: s.caughtUp(s.statusRead()).encoded(s), long: true}, err
	case consensusv1.Method_METHOD_ALARM:
		return s.parseAlarm(call)
	case consensusv1.Method_METHOD_MOVE_LEADER:
		request, err := decode[pb.MoveLeaderRequest](call)
		if err != nil {
			return work{}, err
		}
		return work{read: s.moveLeader(request).encoded(s), long: true}, nil
	default:
		return work{}, fmt.Errorf("%s is no maintenance call", call.GetMethod())
	}
}

// caughtUp has a read about this member see what was acknowledged before, and who leads after a change of leaders. A member of etcd has applied a
// write before it acknowledges it; here the leader answers, and the others hear of the commit a little later. If that takes too long, the read
// sees what there is: people ask when there is no leader.
func (s *Server) caughtUp(read messageFunc) messageFunc {
	return func(ctx context.Context, _ *node.View) (proto.Message, int64, error) {
		bounded, cancel := context.WithTimeout(ctx, s.cfg.Limits.CatchUpTimeout)
		defer cancel()
		view, err := s.cfg.Node.Linearize(bounded)
		if err != nil {
			view, err = s.cfg.Node.Current()
		}
		if err != nil {
			return nil, 0, err
		}
		defer view.Release()
		return read(ctx, view)
	}
}

func (s *Server) fenceRead() messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		revision := view.KV.Revision()
		return &consensusv1.FenceResponse{
			ClusterId: s.cfg.ClusterID, MemberId: s.cfg.MemberID, Term: s.term(),
			Revision: revision, CompactRevision: max(0, view.KV.CompactRevision()),
		}, revision, nil
	}
}

// membersRead answers with a header without revision, as etcd does for all calls about members.
func (s *Server) membersRead() messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		return &pb.MemberListResponse{Header: s.header(0, s.term()), Members: view.Members.Proto()}, 0, nil
	}
}

func (s *Server) statusRead() messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		raft := s.cfg.Raft.Status()
		revision := view.KV.Revision()
		response := &pb.StatusResponse{
			Header:           s.header(revision, raft.Term),
			Version:          version.API,
			DbSize:           s.cfg.Store.Size(),
			DbSizeInUse:      s.cfg.Store.SizeInUse(),
			DbSizeQuota:      s.cfg.Space.QuotaBytes,
			Leader:           raft.Leader,
			RaftIndex:        raft.Commit,
			RaftTerm:         raft.Term,
			RaftAppliedIndex: view.Index,
			IsLearner:        raft.Learner,
			StorageVersion:   version.API,
			DowngradeInfo:    &pb.DowngradeInfo{},
		}
		if raft.Leader == 0 {
			response.Errors = append(response.Errors, rpctypes.ErrNoLeader.Error())
		}
		if fault := s.cfg.Raft.Fault(); fault != nil {
			response.Errors = append(response.Errors, health.MemberFaultPrefix+fault.Error())
		}
		for _, alarm := range view.Alarms.Get(pb.AlarmType_NONE) {
			response.Errors = append(response.Errors, alarm.String())
		}
		return response, revision, nil
	}
}

func (s *Server) parseAlarm(call *consensusv1.Call) (work, error) {
	request, err := decode[pb.AlarmRequest](call)
	if err != nil {
		return work{}, err
	}
	if s.cfg.Limits.tooLarge(call.GetRequest()) {
		return work{}, rpctypes.ErrGRPCRequestTooLarge
	}
	if request.GetAction() == pb.AlarmRequest_GET { // etcd asks its log; nothing needs an entry for it
		return work{read: s.alarmsRead(request).encoded(s), linear: true}, nil
	}
	return work{write: &journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: call.GetRequest()}}}, alarmShape(request)
}

func (s *Server) alarmsRead(request *pb.AlarmRequest) messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		revision := view.KV.Revision()
		return &pb.AlarmResponse{Header: s.header(revision, s.term()), Alarms: view.Alarms.Get(request.GetAlarm())}, revision, nil
	}
}

// alarmShape refuses actions that etcd does not know, which apply would have to guess about.
func alarmShape(request *pb.AlarmRequest) error {
	if _, known := pb.AlarmRequest_AlarmAction_name[int32(request.GetAction())]; !known {
		return status.Errorf(codes.InvalidArgument, "unknown alarm action %d", request.GetAction())
	}
	return nil
}

// errTransferTimeout is etcd's text, under the code that etcd gives to what its table of errors does not hold.
var errTransferTimeout = status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")

func (s *Server) moveLeader(request *pb.MoveLeaderRequest) messageFunc {
	return func(ctx context.Context, view *node.View) (proto.Message, int64, error) {
		raft := s.cfg.Raft.Status()
		if raft.Leader != raft.ID {
			return nil, 0, rpctypes.ErrGRPCNotLeader
		}
		target, ok := view.Members.Get(request.GetTargetID())
		if !ok || target.Learner {
			return nil, 0, rpctypes.ErrGRPCBadLeaderTransferee
		}
		response := &pb.MoveLeaderResponse{} // without a header, as etcd's
		if target.ID == raft.ID {
			return response, 0, nil
		}
		bounded, cancel := context.WithTimeout(ctx, s.cfg.Limits.RequestTimeout)
		defer cancel()
		switch err := s.cfg.Raft.TransferLeader(bounded, target.ID); {
		case errors.Is(err, raftnode.ErrFaultyTransferee):
			return nil, 0, rpctypes.ErrGRPCBadLeaderTransferee
		case err != nil:
			return nil, 0, errTransferTimeout
		}
		if next, err := s.cfg.Raft.NextLeader(bounded, raft.Term); err != nil || next != target.ID { // it was asked to lead, and may have lost
			return nil, 0, errTransferTimeout
		}
		return response, 0, nil
	}
}
