package request

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// barrier parses the read barrier that a proxy uses for watches: a read that returns only the current
// revision and the compact revision, with this member's IDs and term.
func (p *parser) barrier(call *consensusv1.Call) (work, error) {
	return work{linear: !call.GetLocal(), read: func(_ context.Context, view *node.View) (proto.Message, error) {
		if call.GetChecked() == api.PrimaryCheck {
			if err := checkRenewals(view.View); err != nil {
				return nil, err
			}
		}
		return &consensusv1.ReadBarrierResponse{
			ClusterId: p.backend.ClusterID, MemberId: p.backend.MemberID, Term: p.backend.Raft.Status().Term,
			Revision: view.KV.Revision(), CompactRevision: max(0, view.KV.CompactRevision()),
		}, nil
	}}, nil
}

func (p *parser) status(call *consensusv1.Call, _ *pb.StatusRequest) (work, error) {
	return work{long: true, read: func(ctx context.Context, _ *node.View) (proto.Message, error) {
		return p.maintenance.Status(ctx, call.GetMinIndex())
	}}, nil
}

// memberList responds without a revision in the header, as etcd does for all Cluster methods.
func (p *parser) memberList(_ *consensusv1.Call, request *pb.MemberListRequest) (work, error) {
	linear := request.GetLinearizable()
	return work{linear: linear, long: !linear, read: func(ctx context.Context, view *node.View) (_ proto.Message, err error) {
		if !linear {
			if view, err = p.backend.RecentView(ctx, 0); err != nil {
				return nil, err
			}
			defer view.Release()
		}
		return &pb.MemberListResponse{Header: p.backend.Header(0), Members: view.Members.Proto()}, nil
	}}, nil
}

func (p *parser) alarm(call *consensusv1.Call, request *pb.AlarmRequest) (work, error) {
	if p.backend.Limits.TooLarge(call.GetRequest()) {
		return work{}, rpctypes.ErrGRPCRequestTooLarge
	}
	if request.GetAction() == pb.AlarmRequest_GET { // etcd proposes this too, but it needs no log entry
		return work{linear: !p.backend.Disputed(), read: func(_ context.Context, view *node.View) (proto.Message, error) {
			return &pb.AlarmResponse{Header: p.backend.Header(view.KV.Revision()), Alarms: p.backend.Alarms(view, request.GetAlarm())}, nil
		}}, nil
	}
	if _, known := pb.AlarmRequest_AlarmAction_name[int32(request.GetAction())]; !known { // apply could only guess its meaning
		return work{}, status.Errorf(codes.InvalidArgument, "unknown alarm action %d", request.GetAction())
	}
	if err := api.CheckDisarm(request); err != nil { // not in apply, whose outcome must be that of earlier releases
		return work{}, err
	}
	return work{write: &journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: call.GetRequest()}}}, nil
}
