package robustness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// root is the user for compactions, member changes and the test's own queries.
const root = "root"

// tokenTTL outlasts every run, because the clients never log in again.
const tokenTTL = "--auth-token-ttl=604800"

// worker returns the user of the workload. It has a permission for all keys, but not the role root.
func worker() workload.User {
	return workload.User{Name: "worker", Password: password("worker"), Key: "\x00", End: "\x00"}
}

// secure reports whether the system runs with mutual TLS.
func (s *system) secure() bool { return s.Credentials != nil }

// enableAuth enables authentication and logs in once. That token must work at every endpoint through
// all faults. etcd forgets its tokens at a restart, so its clients use only certificates.
func (s *system) enableAuth(t *testing.T) {
	t.Helper()
	ctx, cancel := s.withTimeout(t.Context(), recoverTimeout)
	defer cancel()
	conn := s.Conn(t, s.Endpoints()[0])
	require.NoError(t, workload.EnableAuth(ctx, conn, worker()))
	s.authEnabled = true
	s.logIn(t)
	s.refusesStrangers(t)
	if s.secure() && !s.oracle() {
		s.retry(t, func(ctx context.Context) (err error) {
			s.token, err = worker().Login(ctx, conn)
			return err
		})
	}
}

// refusesStrangers checks that every node enforces authentication, also one that has joined later.
func (s *system) refusesStrangers(t *testing.T) {
	t.Helper()
	for _, n := range s.present() {
		stranger := pb.NewKVClient(s.ConnAs(t, "stranger", s.nodeURL(n.name)))
		s.retry(t, func(ctx context.Context) error { // an etcd member checks before it has caught up
			_, err := stranger.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) || !s.secure() && errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
				return nil
			}
			return fmt.Errorf("VIOLATION %s does not refuse an unknown user: %w", n.name, cmp.Or(err, errors.New("it answers")))
		})
	}
}

// workerClient returns a client of the user worker. Its name decides whether it identifies itself
// with the token or with a certificate.
func (s *system) workerClient(t *testing.T, name string, options []grpc.DialOption, endpoints ...string) *clientv3.Client {
	t.Helper()
	commonName, options := worker().Name, append(options, dial.Option(), grpc.WithPerRPCCredentials(latestToken{s, worker().Name}))
	options = append(options, strict.Watches())
	if s.token != nil && crc32.ChecksumIEEE([]byte(name))%2 == 0 {
		commonName, options = "", append(options, s.token)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialOptions: options, TLS: s.TLSConfig(t, commonName), Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// changeRoles adds and deletes a role that no user has. Each change raises the auth revision, which
// must not end the worker's watches, leases or token.
func (r *run) changeRoles(ctx context.Context) {
	const every = time.Second
	for add := true; ; add = !add {
		select {
		case <-time.After(r.paced(every)):
		case <-ctx.Done():
			return
		}
		bounded, cancel := context.WithTimeout(ctx, workload.OpTimeout)
		if add { // faults make some of these calls fail, and the next ones find the role in either state
			_, _ = r.client.RoleAdd(bounded, "unused")
		} else {
			_, _ = r.client.RoleDelete(bounded, "unused")
		}
		cancel()
	}
}

// denied returns the first few operations that were refused for their identity or permissions.
func (r *run) denied() (violations []history.Violation) {
	for _, op := range r.Ops() {
		// As in etcd, a write that is admitted before auth is enabled and applied after it has no user.
		overtaken := slices.ContainsFunc(r.enablings, func(e trouble) bool { return op.Call < e.until && op.Return > e.from })
		refused := op.Code == codes.Unauthenticated || op.Code == codes.PermissionDenied ||
			op.Err == rpctypes.ErrUserEmpty.Error() && !overtaken
		if op.Outcome != history.Done && refused && len(violations) < 5 {
			violations = append(violations, history.Violation{Check: "auth", Text: op.String()})
		}
	}
	return violations
}
