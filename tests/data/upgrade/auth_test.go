package upgrade

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const poll = 20 * time.Millisecond

func restartWith(t *testing.T, c *framework.Cluster, name string, build func(testing.TB, string) string) {
	t.Helper()
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
	c.UseBuild(t, name, build)
	c.Start(t, name)
}

func addRoot(t *testing.T, auth pb.AuthClient) {
	t.Helper()
	_, err := auth.UserAdd(bounded(t), &pb.AuthUserAddRequest{Name: "root", Password: "secret"})
	require.NoError(t, err)
	_, err = auth.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	require.NoError(t, err)
}

// asRoot returns a context with a token for root.
func asRoot(t *testing.T, auth pb.AuthClient) context.Context {
	t.Helper()
	login, err := auth.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	require.NoError(t, err)
	return metadata.AppendToOutgoingContext(bounded(t), rpctypes.TokenFieldNameGRPC, login.GetToken())
}
