package differential

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

// Op is one request.
type Op struct {
	Method  string // full gRPC method name
	Request proto.Message
	// Raw, if set, is sent instead of Request. It is an alternative encoding or an undecodable
	// message.
	Raw []byte
	// Leader is the value of the require-leader metadata, or empty for none.
	Leader string
	// User is the user whose latest token a Pair sends with the request, or empty for none.
	User string
}

func ask(method string, request proto.Message) Op { return Op{Method: method, Request: request} }

// The methods that a Generator uses.
const (
	methodRange      = "/etcdserverpb.KV/Range"
	methodPut        = "/etcdserverpb.KV/Put"
	methodDelete     = "/etcdserverpb.KV/DeleteRange"
	methodTxn        = "/etcdserverpb.KV/Txn"
	methodCompact    = "/etcdserverpb.KV/Compact"
	methodGrant      = "/etcdserverpb.Lease/LeaseGrant"
	methodRevoke     = "/etcdserverpb.Lease/LeaseRevoke"
	methodTimeToLive = "/etcdserverpb.Lease/LeaseTimeToLive"
	methodLeases     = "/etcdserverpb.Lease/LeaseLeases"
	methodKeepAlive  = "/etcdserverpb.Lease/LeaseKeepAlive"
	methodHashKV     = "/etcdserverpb.Maintenance/HashKV"
	methodStream     = "/etcdserverpb.KV/RangeStream"
	methodAlarm      = "/etcdserverpb.Maintenance/Alarm"
	methodStatus     = "/etcdserverpb.Maintenance/Status"
	methodDowngrade  = "/etcdserverpb.Maintenance/Downgrade"
	methodMoveLeader = "/etcdserverpb.Maintenance/MoveLeader"
	methodHash       = "/etcdserverpb.Maintenance/Hash"
	methodDefragment = "/etcdserverpb.Maintenance/Defragment"
	methodSnapshot   = "/etcdserverpb.Maintenance/Snapshot"
	methodMembers    = "/etcdserverpb.Cluster/MemberList"
	methodAdd        = "/etcdserverpb.Cluster/MemberAdd"
	methodRemove     = "/etcdserverpb.Cluster/MemberRemove"
	methodUpdate     = "/etcdserverpb.Cluster/MemberUpdate"
	methodPromote    = "/etcdserverpb.Cluster/MemberPromote"
	methodLogin      = "/etcdserverpb.Auth/Authenticate"
	methodAuthStatus = "/etcdserverpb.Auth/AuthStatus"
	methodAuthOff    = "/etcdserverpb.Auth/AuthDisable"
)

// The further methods that an AuthGenerator uses. The response of methodWatch is the first on a new stream.
const (
	methodWatch            = "/etcdserverpb.Watch/Watch"
	methodAuthOn           = "/etcdserverpb.Auth/AuthEnable"
	methodUserAdd          = "/etcdserverpb.Auth/UserAdd"
	methodUserGet          = "/etcdserverpb.Auth/UserGet"
	methodUserList         = "/etcdserverpb.Auth/UserList"
	methodUserDelete       = "/etcdserverpb.Auth/UserDelete"
	methodUserChange       = "/etcdserverpb.Auth/UserChangePassword"
	methodGrantRole        = "/etcdserverpb.Auth/UserGrantRole"
	methodRevokeRole       = "/etcdserverpb.Auth/UserRevokeRole"
	methodRoleAdd          = "/etcdserverpb.Auth/RoleAdd"
	methodRoleGet          = "/etcdserverpb.Auth/RoleGet"
	methodRoleList         = "/etcdserverpb.Auth/RoleList"
	methodRoleDelete       = "/etcdserverpb.Auth/RoleDelete"
	methodGrantPermission  = "/etcdserverpb.Auth/RoleGrantPermission"
	methodRevokePermission = "/etcdserverpb.Auth/RoleRevokePermission"
)

// Pseudo-methods that stop both systems, gracefully or by a crash, and restart them. The response
// is their Status.
const (
	methodRestart = "restart"
	methodCrash   = "crash"
)

// responses returns an empty response for each method.
func responses() map[string]proto.Message {
	return map[string]proto.Message{
		methodRange: &pb.RangeResponse{}, methodStream: &pb.RangeResponse{}, methodPut: &pb.PutResponse{}, methodDelete: &pb.DeleteRangeResponse{},
		methodTxn: &pb.TxnResponse{}, methodCompact: &pb.CompactionResponse{}, methodGrant: &pb.LeaseGrantResponse{},
		methodRevoke: &pb.LeaseRevokeResponse{}, methodTimeToLive: &pb.LeaseTimeToLiveResponse{}, methodLeases: &pb.LeaseLeasesResponse{},
		methodKeepAlive: &pb.LeaseKeepAliveResponse{}, methodHashKV: &pb.HashKVResponse{}, methodAlarm: &pb.AlarmResponse{},
		methodStatus: &pb.StatusResponse{}, methodDowngrade: &pb.DowngradeResponse{}, methodMoveLeader: &pb.MoveLeaderResponse{},
		methodHash: &pb.HashResponse{}, methodDefragment: &pb.DefragmentResponse{}, methodSnapshot: &pb.SnapshotResponse{},
		methodMembers: &pb.MemberListResponse{}, methodAdd: &pb.MemberAddResponse{}, methodRemove: &pb.MemberRemoveResponse{},
		methodUpdate: &pb.MemberUpdateResponse{}, methodPromote: &pb.MemberPromoteResponse{}, methodLogin: &pb.AuthenticateResponse{},
		methodAuthStatus: &pb.AuthStatusResponse{}, methodAuthOff: &pb.AuthDisableResponse{},
		methodWatch: &pb.WatchResponse{}, methodAuthOn: &pb.AuthEnableResponse{},
		methodUserAdd: &pb.AuthUserAddResponse{}, methodUserGet: &pb.AuthUserGetResponse{}, methodUserList: &pb.AuthUserListResponse{},
		methodUserDelete: &pb.AuthUserDeleteResponse{}, methodUserChange: &pb.AuthUserChangePasswordResponse{},
		methodGrantRole: &pb.AuthUserGrantRoleResponse{}, methodRevokeRole: &pb.AuthUserRevokeRoleResponse{},
		methodRoleAdd: &pb.AuthRoleAddResponse{}, methodRoleGet: &pb.AuthRoleGetResponse{}, methodRoleList: &pb.AuthRoleListResponse{},
		methodRoleDelete: &pb.AuthRoleDeleteResponse{}, methodGrantPermission: &pb.AuthRoleGrantPermissionResponse{},
		methodRevokePermission: &pb.AuthRoleRevokePermissionResponse{},
		methodRestart:          &pb.StatusResponse{}, methodCrash: &pb.StatusResponse{},
	}
}

func response(method string) proto.Message {
	if empty, ok := responses()[method]; ok {
		return empty
	}
	panic("differential: no response is known for " + method)
}

// String returns a readable form of the request, truncated if long.
func (o Op) String() string {
	text := o.Method + " {" + clip(prototext.Format(o.Request)) + "}"
	if o.Raw != nil {
		text += " sent as " + clip(hex.EncodeToString(o.Raw))
	}
	if o.Leader != "" {
		text += fmt.Sprintf(" with %s=%q", rpctypes.MetadataRequireLeaderKey, o.Leader)
	}
	if o.User != "" {
		text += " as " + o.User
	}
	return text
}

const shownBytesMax = 4 << 10

func clip(text string) string {
	if len(text) > shownBytesMax {
		return fmt.Sprintf("%s... (%d bytes in all)", text[:shownBytesMax], len(text))
	}
	return text
}

// Outcome is a response, or an error's code and text.
type Outcome struct {
	Response proto.Message // nil after an error
	Code     codes.Code
	Text     string
	Took     time.Duration // not compared
}

// String returns a readable form of the outcome.
func (o Outcome) String() string {
	if o.Code != codes.OK {
		return fmt.Sprintf("%s: %s", o.Code, o.Text)
	}
	return clip(prototext.Format(o.Response))
}

// Do sends the request and waits for the response.
func (o Op) Do(ctx context.Context, conn grpc.ClientConnInterface) Outcome {
	answer, began := response(o.Method), time.Now()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if o.Leader != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, o.Leader)
	}
	var err error
	switch o.Method {
	case methodKeepAlive, methodWatch:
		err = o.exchange(ctx, conn, answer)
	case methodStream:
		err = o.pages(ctx, conn, &pb.RangeStreamResponse{}, func(page proto.Message) {
			proto.Merge(answer, page.(*pb.RangeStreamResponse).GetRangeResponse())
		})
	case methodSnapshot:
		s := newSnapshot(answer.(*pb.SnapshotResponse))
		err = o.pages(ctx, conn, &pb.SnapshotResponse{}, s.take)
	case methodRestart, methodCrash:
		err = conn.Invoke(ctx, methodStatus, o.Request, answer, grpc.WaitForReady(true))
	default:
		err = conn.Invoke(ctx, o.Method, o.message(), answer, grpc.ForceCodec(verbatim{}))
	}
	outcome := outcomeOf(err)
	if err == nil {
		outcome.Response = answer
	}
	outcome.Took = time.Since(began)
	return outcome
}

// outcomeOf converts an error to the form that is compared.
func outcomeOf(err error) Outcome {
	s := status.Convert(err)
	return Outcome{Code: s.Code(), Text: s.Message()}
}

// message returns the value to pass to the verbatim codec.
func (o Op) message() any {
	if o.Raw != nil {
		return o.Raw
	}
	return o.Request
}

// verbatim is a protobuf codec that sends byte slices unchanged.
type verbatim struct{}

func (verbatim) Name() string { return "proto" }

func (verbatim) Marshal(v any) ([]byte, error) {
	if raw, ok := v.([]byte); ok {
		return raw, nil
	}
	return proto.Marshal(v.(proto.Message))
}

func (verbatim) Unmarshal(data []byte, v any) error {
	return strict.Unmarshal(data, v.(proto.Message))
}

// exchange sends the request on a new bidirectional stream and receives one response.
func (o Op) exchange(ctx context.Context, conn grpc.ClientConnInterface, answer proto.Message) error {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, o.Method, grpc.ForceCodec(verbatim{}))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(o.message()); err != nil && !errors.Is(err, io.EOF) { // on EOF, RecvMsg returns the status
		return err
	}
	return stream.RecvMsg(answer)
}

// pages reads a response stream to its end.
func (o Op) pages(ctx context.Context, conn grpc.ClientConnInterface, page proto.Message, take func(proto.Message)) error {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, o.Method, grpc.ForceCodec(verbatim{}))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(o.message()); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	for {
		page = page.ProtoReflect().New().Interface()
		if err := stream.RecvMsg(page); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		take(page)
	}
}
