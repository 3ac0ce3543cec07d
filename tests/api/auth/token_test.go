package auth

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// everywhere returns an anonymous client for each client port and admin port.
func (s *system) everywhere(t *testing.T) (clients []client) {
	t.Helper()
	for _, url := range s.allURLs() {
		clients = append(clients, s.at(t, url))
	}
	return clients
}

// useToken makes a call that any identity may make, and that a member answers from its own state.
func useToken(t *testing.T, c client, token string) result[*pb.StatusResponse] {
	t.Helper()
	return try(c.withToken(token).Status(bounded(t), &pb.StatusRequest{}))
}

func tokenWorksEverywhereAtOnce(t *testing.T, s *system) {
	s.addUser(t, "traveller", read("/travel/"))
	for _, c := range s.everywhere(t) {
		for range 5 {
			useToken(t, c, s.login(t, "traveller")).ok(t)
		}
	}
	for range 10 {
		try(s.as(t, "traveller").Range(bounded(t), &pb.RangeRequest{Key: []byte("/travel/key"), Serializable: true})).ok(t)
	}
	useToken(t, newClient(s.last.conn, "authorization", "Bearer wrong"), s.login(t, "traveller")).ok(t)
	newClient(s.last.conn, "authorization", "Bearer "+s.login(t, "traveller")).get(t, "/travel/key").ok(t)
}

func passwordChangeEndsSimpleTokens(t *testing.T, s *system) {
	passwordChangeEndsTokens(t, s, rpctypes.ErrGRPCInvalidAuthToken)
}

func passwordChangeEndsTokens(t *testing.T, s *system, want error) {
	t.Helper()
	s.addUser(t, "changer", readWrite("/changer/"))
	s.addUser(t, "unchanged")
	unchanged, clients := s.login(t, "unchanged"), s.everywhere(t)
	for _, user := range []string{"changer", "root"} {
		token := s.login(t, user)
		s.last.withToken(token).put(t, "/changer/key").ok(t)
		s.resetPassword(t, user)
		for _, c := range clients[:len(s.Endpoints())] {
			c.withToken(token).get(t, "/changer/key").fails(t, want)
			c.withToken(token).put(t, "/changer/key").fails(t, want)
			try(c.withToken(token).UserList(bounded(t), &pb.AuthUserListRequest{})).fails(t, want)
		}
		for _, c := range clients {
			await(t, "the member to apply the change", func() bool { return useToken(t, c, token).err != nil })
			useToken(t, c, token).fails(t, want)
			useToken(t, c, unchanged).ok(t)
		}
		s.as(t, user).put(t, "/changer/key").ok(t)
	}
}

func tokenSurvivesRestarts(t *testing.T, s *system) {
	token := s.login(t, "root")
	works := func() {
		t.Helper()
		for _, c := range s.everywhere(t)[:len(s.Endpoints())] {
			await(t, "a put with the token", func() bool {
				err := c.withToken(token).put(t, "/restart").err
				require.NotErrorIs(t, err, rpctypes.ErrGRPCInvalidAuthToken)
				return err == nil
			})
			c.put(t, "/restart").fails(t, rpctypes.ErrGRPCUserEmpty)
		}
	}
	leader, follower := s.roles(t)
	target := s.status(t, follower, token).GetHeader().GetMemberId()
	try(s.at(t, harness.MemberURL(s.Cluster, leader)).withToken(token).MoveLeader(bounded(t), &pb.MoveLeaderRequest{TargetID: target})).ok(t)
	works()
	for _, name := range s.members() {
		s.Kill(t, name, syscall.SIGKILL)
	}
	s.StartAll(t, s.members()...)
	works()
	await(t, "the shared connections to recover", func() bool { return useToken(t, s.first, token).err == nil && useToken(t, s.last, token).err == nil })
}

// tokenTTL is --auth-token-ttl in TestClusterOverTime.
const tokenTTL = 3 * time.Second

// An expiry cannot be polled, because each attempt would extend the token.
func tokenSlidesAndStreamsOutliveIt(t *testing.T, s *system) {
	s.addUser(t, "idle", readWrite("/idle/"))
	busy, idle := s.login(t, "idle"), s.as(t, "idle")
	w, id := watchPrefix(t, idle, "/idle/a/"), idle.leaseWith(t, "/idle/key", leaseSeconds)
	keepalives := try(idle.LeaseKeepAlive(t.Context())).ok(t)
	renew(keepalives, id).ok(t)
	renewer, watcher := s.as(t, "idle"), s.as(t, "idle") // each uses its token only through one open stream
	renewals, watches := try(renewer.LeaseKeepAlive(t.Context())).ok(t), watchPrefix(t, watcher, "/idle/c/")
	_, follower := s.roles(t)
	atFollower := s.at(t, harness.MemberURL(s.Cluster, follower))
	await(t, "the idle token to expire", func() bool {
		expiry := time.Now().Add(tokenTTL + tokenTTL/4)
		await(t, "the TTL to pass", func() bool {
			useToken(t, atFollower, busy).ok(t)
			renew(renewals, id).ok(t)
			watches.add(t, "/idle/c/")
			return time.Now().After(expiry)
		})
		return idle.get(t, "/idle/key").err != nil
	})
	idle.get(t, "/idle/key").fails(t, rpctypes.ErrGRPCInvalidAuthToken)
	s.first.withToken(busy).get(t, "/idle/key").ok(t)
	renewer.get(t, "/idle/key").ok(t)
	watcher.get(t, "/idle/key").ok(t)
	outlivesItsToken(t, s, w)
	require.EqualValues(t, leaseSeconds, renew(keepalives, id).ok(t).GetTTL())
	idle.get(t, "/idle/key").fails(t, rpctypes.ErrGRPCInvalidAuthToken) // a stream does not revive its token
}

// outlivesItsToken checks a stream of the user idle with a watch on /idle/a/, whose token has expired.
func outlivesItsToken(t *testing.T, s *system, w *watchStream) {
	t.Helper()
	s.addUser(t, "unrelated") // makes the proxy check the stream again
	w.add(t, "/idle/b/")
	w.refused(t, createWatch("/other", nil), rpctypes.ErrGRPCPermissionDenied)
	for _, key := range []string{"/idle/a/key", "/idle/b/key"} {
		s.root(t).put(t, key).ok(t)
		w.receives(t, key)
	}
}
