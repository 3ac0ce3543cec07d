package request

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// authChange parses a request that changes the auth state. The log stores it in the field of etcd's
// InternalRaftRequest that has its type.
func authChange[T any, M backend.Message[T]](p *parser) parseFunc {
	fields := (&pb.InternalRaftRequest{}).ProtoReflect().Descriptor().Fields()
	index := 0
	for fields.Get(index).Message() != M(nil).ProtoReflect().Descriptor() {
		index++
	}
	return func(call *consensusv1.Call) (work, error) {
		change := &pb.InternalRaftRequest{}
		if err := proto.Unmarshal(call.GetRequest(), change.ProtoReflect().Mutable(fields.Get(index)).Message().Interface()); err != nil {
			return work{}, backend.DecodeError(call, err)
		}
		if p.backend.Limits.TooLarge(call.GetRequest()) {
			return work{}, rpctypes.ErrGRPCRequestTooLarge
		}
		return work{serve: func(ctx context.Context, id authorize.Identity) *consensusv1.Answer {
			return p.unlessFenced(ctx, call, func() *consensusv1.Answer { return p.auth.Change(ctx, call, id, change) })
		}}, nil
	}
}

// authDisable answers without a log entry while auth is off, so that it does not raise the feature level.
func (p *parser) authDisable() parseFunc {
	change := authChange[pb.AuthDisableRequest](p)
	return func(call *consensusv1.Call) (work, error) {
		w, err := change(call)
		propose := w.serve
		w.serve = func(ctx context.Context, id authorize.Identity) *consensusv1.Answer {
			view, err := p.backend.LinearState(ctx)
			if err != nil {
				return p.backend.Redirect(ctx, call, 0)
			}
			enabled, revision := view.Auth.Enabled(), view.KV.Revision()
			if enabled {
				return propose(ctx, id)
			}
			return p.backend.Answer(call, &pb.AuthDisableResponse{Header: p.backend.Header(revision)}, revision)
		}
		return w, err
	}
}

func (p *parser) authenticate(call *consensusv1.Call, request *pb.AuthenticateRequest) (work, error) {
	return work{serve: func(ctx context.Context, _ authorize.Identity) *consensusv1.Answer {
		return p.auth.Login(ctx, call, request)
	}}, nil
}

func extendTokens(_ *consensusv1.Call, request *journalv1.ExtendTokens) (work, error) {
	return work{write: &journalv1.Command{Command: &journalv1.Command_ExtendTokens{ExtendTokens: request}}}, nil
}

// parseAuthorize parses an AUTHORIZE or ROOT call. It checks no permission itself: like every read, the returned one
// runs only if the caller has the permission.
func (d *Dispatcher) parseAuthorize(call *consensusv1.Call) (work, error) {
	return work{linear: !call.GetLocal(), read: func(_ context.Context, view *node.View) (proto.Message, error) {
		return d.checker.Authorization(view.View, call)
	}}, nil
}

// authRead parses a linearizable read of the auth state. etcd proposes these, but they need no log entry.
func authRead[T any, M backend.Message[T]](p *parser, read func(M, *auth.View, *pb.ResponseHeader) (proto.Message, error)) parseFunc {
	return decoded(func(_ *consensusv1.Call, request M) (work, error) {
		return work{linear: true, read: func(_ context.Context, view *node.View) (proto.Message, error) {
			return read(request, view.Auth, p.backend.Header(view.KV.Revision()))
		}}, nil
	})
}

func authStatus(_ *pb.AuthStatusRequest, state *auth.View, h *pb.ResponseHeader) (proto.Message, error) {
	return &pb.AuthStatusResponse{Header: h, Enabled: state.Enabled(), AuthRevision: state.Revision()}, nil
}

func userGet(request *pb.AuthUserGetRequest, state *auth.View, h *pb.ResponseHeader) (proto.Message, error) {
	user, err := state.User(request.GetName())
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserGetResponse{Header: h, Roles: user.Roles()}, nil
}

func userList(_ *pb.AuthUserListRequest, state *auth.View, h *pb.ResponseHeader) (proto.Message, error) {
	return &pb.AuthUserListResponse{Header: h, Users: state.UserNames()}, nil
}

func roleGet(request *pb.AuthRoleGetRequest, state *auth.View, h *pb.ResponseHeader) (proto.Message, error) {
	permissions, err := state.Permissions(request.GetRole())
	return &pb.AuthRoleGetResponse{Header: h, Perm: permissions}, err
}

func roleList(_ *pb.AuthRoleListRequest, state *auth.View, h *pb.ResponseHeader) (proto.Message, error) {
	return &pb.AuthRoleListResponse{Header: h, Roles: state.RoleNames()}, nil
}
