package authorize

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/audit"
)

// initialRootRetry is the pause after a failed attempt, and between checks for the end of an import.
const initialRootRetry = timing.T / 2

// InitialRoot enables auth for --initial-root-password-file. It makes the calls that an operator would make, so the
// leader needs neither the flag nor this release. Several members may do that at once: each step can be repeated, and
// apply refuses all of them once auth is enabled.
type InitialRoot struct {
	Backend  *backend.Backend
	Password string
	// Serve runs a call, at the leader if necessary.
	Serve func(context.Context, *consensusv1.Call) (*consensusv1.Answer, error)
}

// Run returns once auth has been enabled, or when ctx ends.
func (r InitialRoot) Run(ctx context.Context) error {
	b := r.Backend
	for r.Password != "" {
		if state := b.Node.State(); state == nil || state.Auth.EverEnabled() {
			break
		}
		if b.AwaitsAuth() {
			err := r.enable(ctx)
			if err == nil {
				continue
			}
			if b.AwaitsAuth() && b.CanCatchUp() && ctx.Err() == nil {
				b.Logger.Warn("cannot enable auth with the initial root password; will retry", "error", err)
			}
		}
		if clock.Pause(ctx, b.Limits.Timing.Of(initialRootRetry)) != nil {
			break
		}
	}
	return nil //nolint:nilerr // a stop is not a failure
}

// enable makes one attempt. If it succeeds, this member has applied the result.
func (r InitialRoot) enable(ctx context.Context) error {
	state, err := r.Backend.LinearState(ctx)
	if err != nil || state.Auth.EverEnabled() {
		return err
	}
	var steps []step
	if root, err := state.Auth.User(auth.Root); err == nil {
		// A user that was added without a password cannot get one, so replace the user.
		if hash, _ := root.PasswordHash(); bcrypt.CompareHashAndPassword(hash, []byte(r.Password)) != nil {
			steps = append(steps, step{consensusv1.Method_METHOD_USER_DELETE, &pb.AuthUserDeleteRequest{Name: auth.Root}})
		}
	}
	steps = append(steps,
		step{consensusv1.Method_METHOD_USER_ADD, &pb.AuthUserAddRequest{Name: auth.Root, Password: r.Password}},
		step{consensusv1.Method_METHOD_ROLE_ADD, &pb.AuthRoleAddRequest{Name: auth.Root}},
		step{consensusv1.Method_METHOD_USER_GRANT_ROLE, &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		step{consensusv1.Method_METHOD_AUTH_ENABLE, &pb.AuthEnableRequest{}},
	)
	for _, s := range steps {
		if err = r.take(ctx, s); err != nil {
			break
		}
	}
	if state, failed := r.Backend.LinearState(ctx); failed != nil || !state.Auth.EverEnabled() {
		return cmp.Or(err, failed)
	}
	r.Backend.Logger.Info("auth is enabled with the initial root password")
	return nil
}

// step is one call of the Auth service.
type step struct {
	method  consensusv1.Method
	request proto.Message
}

// take makes a call and adds it to the audit log. It succeeds if the user or role to add exists already.
func (r InitialRoot) take(ctx context.Context, s step) error {
	request, err := proto.Marshal(s.request)
	if err != nil {
		return err
	}
	answer, err := r.Serve(ctx, &consensusv1.Call{
		Method: s.method, Request: request, Credentials: api.InternalCredentials(),
	})
	if err == nil {
		err = status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
	}
	r.Backend.Audit.Call(audit.Call{
		Method: api.MethodByID(s.method), Request: request, Revision: answer.GetRevision(), Err: err,
	})
	if err == nil || errors.Is(err, rpctypes.ErrGRPCUserAlreadyExist) || errors.Is(err, rpctypes.ErrGRPCRoleAlreadyExist) {
		return nil
	}
	return fmt.Errorf("%s: %w", s.method, err)
}
