package api

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// This file recognizes the fence of a live migration. A fence is a CORRUPT alarm that stops
// the writes to one side, and only its member ID distinguishes it from a report of corruption.

var (
	// ErrFenced is a fenced Holdfast cluster's error for a keepalive, a watch, a change of users or roles, or a
	// linearizable read of the latest keys.
	ErrFenced = status.Error(codes.FailedPrecondition,
		"holdfast: the cluster is fenced by a promotion or a migration, so its keys and leases may be out of date: "+
			"use the new primary")
	// ErrDisarmsFence is the error for a request that would disarm a fence, unless LiftFence has made it.
	ErrDisarmsFence = status.Error(codes.FailedPrecondition,
		"holdfast: the CORRUPT alarm is the fence of a promotion or a migration, and without it two clusters could "+
			`accept writes: use the new primary, or lift the fence with "holdfast migrate abort"`)
	// ErrBehind is the error of a standby, or the target of a migration, for a linearizable read of the latest keys
	// while its copy is stopped or slow.
	ErrBehind = status.Error(codes.FailedPrecondition,
		"holdfast: the cluster copies another, and cannot confirm that it has the latest writes: "+
			`read from the primary, or make the read serializable; "holdfast status" shows the lag`)
)

const (
	// FenceMark is "HFM". It begins the member ID of every fence.
	FenceMark = 0x48464d
	// FenceBits is the number of bits that follow the mark.
	FenceBits = 40
)

// IsFence reports whether the member ID of a CORRUPT alarm is that of a fence.
func IsFence(memberID uint64) bool { return memberID>>FenceBits == FenceMark }

// liftField marks an AlarmRequest that is meant for a fence. etcd and earlier releases ignore that field.
const liftField protowire.Number = FenceMark

// LiftFence returns the request that disarms a fence.
func LiftFence(memberID uint64) *pb.AlarmRequest {
	request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: memberID, Alarm: pb.AlarmType_CORRUPT}
	request.ProtoReflect().SetUnknown(protofield.AppendInt(nil, liftField, 1))
	return request
}

// CheckDisarm returns ErrDisarmsFence if the request disarms a fence, and LiftFence has not made it.
func CheckDisarm(r *pb.AlarmRequest) error {
	if r.GetAction() != pb.AlarmRequest_DEACTIVATE || r.GetAlarm() != pb.AlarmType_CORRUPT || !IsFence(r.GetMemberID()) {
		return nil
	}
	if mark := protofield.Find(r.ProtoReflect().GetUnknown(), liftField, protowire.VarintType); mark.Number == 0 {
		return ErrDisarmsFence
	}
	return nil
}

const ignoreFenceKey = "holdfast-ignore-fence"

// IgnoringFence returns the context for a watch stream that a fence must not end, because its client reads the
// cluster's own history and learns of a fence in another way.
func IgnoringFence(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, ignoreFenceKey, "true")
}

// IgnoresFence reports whether the client of a stream has used IgnoringFence.
func IgnoresFence(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, ignoreFenceKey)) > 0
}
