package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

const jwtSecret = "the first secret"

func TestClusterWithJWT(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		file := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(file, []byte(jwtSecret), 0o600))
		s := start(t, run, framework.Options{}, "--auth-token=jwt,sign-method=HS256,priv-key="+file)
		s.enable(t)
		s.run(t,
			step{"a token works everywhere at once", tokenWorksEverywhereAtOnce},
			step{"a password change ends tokens", func(t *testing.T, s *system) {
				passwordChangeEndsTokens(t, s, rpctypes.ErrGRPCAuthOldRevision)
			}},
			step{"a token has the current permissions", jwtHasTheCurrentPermissions},
			step{"a token ends with its user", jwtEndsWithItsUser},
			step{"a token without claims is invalid", tokenWithoutClaimsIsInvalid},
			step{"a stream outlives its token", streamOutlivesItsJWT},
			step{"a token survives a leader change and a restart", tokenSurvivesRestarts},
			step{"the key is reloaded", func(t *testing.T, s *system) { keyIsReloaded(t, s, file) }})
	})
}

func signJWT(secret, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

func (s *system) authRevision(t *testing.T) uint64 {
	t.Helper()
	return try(s.first.AuthStatus(bounded(t), &pb.AuthStatusRequest{})).ok(t).GetAuthRevision()
}

// bothJWTs returns a token from a login, and a self-issued one that never expires.
func (s *system) bothJWTs(t *testing.T, user string) []string {
	t.Helper()
	claims := fmt.Sprintf(`{"username":%q,"revision":%d}`, user, s.authRevision(t))
	return []string{s.login(t, user), signJWT(jwtSecret, claims)}
}

func jwtHasTheCurrentPermissions(t *testing.T, s *system) {
	s.addUser(t, "steady", readWrite("/steady/"))
	tokens, root := s.bothJWTs(t, "steady"), s.root(t)
	s.addUser(t, "newcomer", readWrite("/newcomer/"))
	s.resetPassword(t, "newcomer")
	try(root.UserDelete(bounded(t), &pb.AuthUserDeleteRequest{Name: "newcomer"})).ok(t)
	for _, token := range tokens {
		c := s.last.withToken(token)
		w := watchPrefix(t, c, "/steady/")
		c.put(t, "/steady/key").ok(t)
		w.receives(t, "/steady/key")
		lease := c.leaseWith(t, "/steady/leased", 60)
		renew(try(c.LeaseKeepAlive(bounded(t))).ok(t), lease).ok(t)
		c.get(t, "/newcomer/key").fails(t, rpctypes.ErrGRPCPermissionDenied)
	}
	try(root.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "steady", Role: "newcomer"})).ok(t)
	try(root.UserRevokeRole(bounded(t), &pb.AuthUserRevokeRoleRequest{Name: "steady", Role: "steady"})).ok(t)
	for _, token := range tokens {
		c := s.last.withToken(token)
		c.get(t, "/newcomer/key").ok(t)
		c.get(t, "/steady/key").fails(t, rpctypes.ErrGRPCPermissionDenied)
		c.put(t, "/steady/key").fails(t, rpctypes.ErrGRPCPermissionDenied)
	}
}

func jwtEndsWithItsUser(t *testing.T, s *system) {
	s.addUser(t, "leaver", readWrite("/leaver/"))
	root := s.root(t)
	refused := func(tokens []string) {
		t.Helper()
		for _, token := range tokens {
			c := s.last.withToken(token)
			c.get(t, "/leaver/key").fails(t, rpctypes.ErrGRPCAuthOldRevision)
			c.put(t, "/leaver/key").fails(t, rpctypes.ErrGRPCAuthOldRevision)
			useToken(t, s.last, token).fails(t, rpctypes.ErrGRPCAuthOldRevision)
			openWatchStream(t, c).refused(t, createWatch("/leaver/key", nil), rpctypes.ErrGRPCAuthOldRevision)
		}
	}
	// endedBy returns tokens that worked until a change, which has also ended their watches.
	endedBy := func(change func()) []string {
		t.Helper()
		tokens := s.bothJWTs(t, "leaver")
		var watches []*watchStream
		for _, token := range tokens {
			watches = append(watches, watchPrefix(t, s.last.withToken(token), "/leaver/"))
		}
		change()
		for _, w := range watches {
			w.cancelled(t, rpctypes.ErrGRPCInvalidAuthToken)
		}
		refused(tokens)
		return tokens
	}
	deleted := endedBy(func() { try(root.UserDelete(bounded(t), &pb.AuthUserDeleteRequest{Name: "leaver"})).ok(t) })
	s.addUser(t, "leaver") // with the same password
	try(root.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "leaver", Role: "leaver"})).ok(t)
	refused(deleted)
	endedBy(func() { s.resetPassword(t, "leaver") })
}

// Such a token used to make etcd panic.
func tokenWithoutClaimsIsInvalid(t *testing.T, s *system) {
	revision := s.authRevision(t)
	for _, claims := range []string{
		`{}`, `null`, `[]`, `{"username":"root"}`, `{"username":"root","revision":"1"}`,
		fmt.Sprintf(`{"revision":%d}`, revision), fmt.Sprintf(`{"username":1,"revision":%d}`, revision),
	} {
		s.last.withToken(signJWT(jwtSecret, claims)).get(t, "key").fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	}
	complete := fmt.Sprintf(`{"username":"root","revision":%d}`, revision)
	s.last.withToken(signJWT("another secret", complete)).get(t, "key").fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	s.last.withToken(signJWT(jwtSecret, complete)).get(t, "key").ok(t)
}

func streamOutlivesItsJWT(t *testing.T, s *system) {
	s.addUser(t, "idle", read("/idle/"))
	claims := fmt.Sprintf(`{"username":"idle","revision":%d,"exp":%d}`, s.authRevision(t), time.Now().Add(tokenTTL).Unix())
	idle := s.last.withToken(signJWT(jwtSecret, claims))
	w := watchPrefix(t, idle, "/idle/a/")
	await(t, "the token to expire", func() bool { return idle.get(t, "/idle/key").err != nil })
	idle.get(t, "/idle/key").fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	outlivesItsToken(t, s, w)
}

func keyIsReloaded(t *testing.T, s *system, file string) {
	const secret, reloadMax = "the second secret", 5 * time.Second
	old, clients := s.login(t, "root"), s.everywhere(t)
	token := signJWT(secret, fmt.Sprintf(`{"username":"root","revision":%d}`, s.authRevision(t)))
	require.NoError(t, os.WriteFile(file+".new", []byte(secret), 0o600))
	require.NoError(t, os.Rename(file+".new", file))
	changed := time.Now()
	for _, name := range s.members() {
		c := s.at(t, harness.MemberURL(s.Cluster, name))
		await(t, name+" to accept the new key", func() bool { return useToken(t, c, token).err == nil })
	}
	require.Less(t, time.Since(changed), reloadMax)
	for _, c := range clients {
		useToken(t, c, old).fails(t, rpctypes.ErrGRPCInvalidAuthToken)
		useToken(t, c, s.login(t, "root")).ok(t)
	}
}
