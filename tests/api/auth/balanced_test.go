package auth

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// clientv3 logs in again only if the load balancer passes on the error for an expired token.
func TestBalancedClientOutlivesItsToken(t *testing.T) {
	t.Parallel()
	const ttl = 2 * time.Second
	s := start(t, framework.Balanced, framework.Options{}, "--auth-token-ttl=2")
	s.enable(t)
	config := clientv3.Config{Endpoints: s.Endpoints(), Username: "root", Password: "wrong", Logger: zap.NewNop()}
	try(clientv3.New(config)).fails(t, rpctypes.ErrAuthFailed)

	config.Password = passwordOf("root")
	client := try(clientv3.New(config)).ok(t)
	defer client.Close()
	// Each use renews a token. So once this later token has expired, the client's has too.
	later := s.root(t)
	require.Eventually(t, func() bool { return later.put(t, "key").err != nil }, timeout, 3*ttl)
	later.put(t, "key").fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	try(client.Put(bounded(t), "key", "value")).ok(t)
}
