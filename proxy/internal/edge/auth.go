package edge

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/api"
)

// credentialsOf returns the credentials of a client's call. conn may be nil.
func credentialsOf(ctx context.Context, conn *connection) *consensusv1.Credentials {
	if given, ok := ctx.Value(credentialsKey{}).(*consensusv1.Credentials); ok {
		return given
	}
	if conn == nil {
		return api.Credentials(ctx, nil)
	}
	return api.Credentials(ctx, conn.commonName)
}

type credentialsKey struct{}

// OnBehalf returns a context whose values make in-process calls run as the client of ctx; see
// inprocess.WithValues. The credentials in it do not expire, because such a call may wait for hours.
func (e *Edge) OnBehalf(ctx context.Context) context.Context {
	call := &calls.Call{Method: consensusv1.Method_METHOD_STATUS, Credentials: credentialsOf(ctx, connectionOf(ctx))}
	credentials, _ := e.config.Rights.Permit(ctx, call) // if they are invalid, the calls fail too
	ctx = WithExchange(ctx, nil)                        // the client gets none of their responses
	return context.WithValue(ctx, credentialsKey{}, credentials)
}

// permitted checks the permission before serve runs. It is for handlers that have an effect, or share
// work between clients, before a node sees the call.
func (e *Edge) permitted(serve answering) answering {
	return func(ctx context.Context, call *calls.Call) (_ *consensusv1.Answer, err error) {
		if call.Credentials, err = e.config.Rights.Permit(ctx, call); err != nil {
			return nil, err
		}
		return serve(ctx, call)
	}
}

// PermitStatus returns an error unless the client of ctx may call Status. It needs no quorum.
func (e *Edge) PermitStatus(ctx context.Context) error {
	if !e.config.Rights.Enabled() {
		return nil
	}
	_, err := e.config.Calls.DoOrLocal(ctx, rights.Question(&calls.Call{
		Method: consensusv1.Method_METHOD_STATUS, Credentials: credentialsOf(ctx, connectionOf(ctx)),
	}))
	e.auditOwnMethod(ctx, err)
	return err
}

// errAuthUnknown is returned until the proxy has learned whether auth is enabled. Assuming that it is off
// would treat every client as root.
var errAuthUnknown = status.Error(codes.Unavailable, "holdfast: the proxy has not reached a consensus node, so it cannot check permissions")

// PermitRoot returns an error unless the client of ctx has the root role. It needs no quorum.
func (e *Edge) PermitRoot(ctx context.Context) error {
	if e.config.Topology.Table().ClusterID == 0 {
		return errAuthUnknown
	}
	if !e.config.Rights.Enabled() {
		return nil
	}
	err := e.askForRoot(ctx)
	e.auditOwnMethod(ctx, err)
	return err
}

func (e *Edge) askForRoot(ctx context.Context) error {
	_, err := e.config.Calls.DoOrLocal(ctx, rights.Question(&calls.Call{
		Method: consensusv1.Method_METHOD_ROOT, Credentials: credentialsOf(ctx, connectionOf(ctx)),
	}))
	if errors.Is(err, rpctypes.ErrGRPCUserNotFound) { // the certificate names no user, so a login is needed
		return rpctypes.ErrGRPCUserEmpty
	}
	return err
}

// authenticate needs no leader while auth is off, so that a client with a password can still make
// serializable reads.
func (e *Edge) authenticate(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	if err := proto.Unmarshal(call.Request, &pb.AuthenticateRequest{}); err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	if table := e.config.Topology.Table(); table.ClusterID != 0 && !table.HasLeader() && !table.AuthVersion.Enabled() && !call.RequireLeader {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	answer, err := e.config.Calls.Do(ctx, call)
	if clients.NeedsRepeatedLogin(ctx, err) { // at worst, the first attempt has created an unused token
		return nil, clients.ErrRepeat
	}
	return answer, err
}
