package robustness

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// admin stands in for root without TLS, because root has no password.
const admin = "admin"

func password(user string) string { return user + "-password" }

// logIn gets a token for each user, if the system has authentication but no certificates. Tokens last until the history ends.
func (s *system) logIn(t *testing.T) {
	t.Helper()
	if s.secure() || !s.authEnabled {
		return
	}
	auth := pb.NewAuthClient(s.ConnAs(t, "", s.Endpoints()[0]))
	for user, name := range map[string]string{root: admin, worker().Name: worker().Name, guest: guest} {
		s.retry(t, func(ctx context.Context) error {
			response, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password(name)})
			s.tokens.Store(user, response.GetToken())
			return err
		})
	}
}

// latestToken sends a user's token from the latest logIn, if there is one. It implements credentials.PerRPCCredentials.
type latestToken struct {
	system *system
	user   string
}

func (l latestToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	metadata := map[string]string{}
	stored, _ := l.system.tokens.Load(l.user)
	if token, _ := stored.(string); token != "" {
		metadata[rpctypes.TokenFieldNameGRPC] = token
	}
	return metadata, nil
}

func (latestToken) RequireTransportSecurity() bool { return false }

// ConnAs returns a plain connection that identifies a user, by certificate or else by token.
func (s *system) ConnAs(t *testing.T, user, url string) *grpc.ClientConn {
	t.Helper()
	if s.secure() {
		return s.Cluster.ConnAs(t, user, url)
	}
	conn, err := grpc.NewClient(framework.HostPort(t, url), grpc.WithTransportCredentials(insecure.NewCredentials()),
		reconnectSoon(), dial.Option(), grpc.WithPerRPCCredentials(latestToken{s, user}))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// ClientAs is like ConnAs, with clientv3.
func (s *system) ClientAs(t *testing.T, user string, urls ...string) *clientv3.Client {
	t.Helper()
	if s.secure() {
		return s.Cluster.ClientAs(t, user, urls...)
	}
	return s.ClientWith(t, []grpc.DialOption{grpc.WithPerRPCCredentials(latestToken{s, user})}, urls...)
}

// rootFlags returns the flags with which a command has all permissions.
func (s *system) rootFlags(t *testing.T) []string {
	t.Helper()
	if s.authEnabled && !s.secure() {
		return []string{"--user", admin + ":" + password(admin)}
	}
	return s.TLSFlags(t, root)
}
