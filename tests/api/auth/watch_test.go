package auth

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// revocationMax is the time within which an auth change reaches open watches.
const revocationMax = time.Second

func enablingEndsAnonymousWatches(t *testing.T, s *system) {
	streams := []*watchStream{watchPrefix(t, s.first, "/early/"), watchPrefix(t, s.last, "/early/")}
	s.enable(t)
	changed := time.Now()
	for _, w := range streams {
		require.Less(t, w.cancelled(t, rpctypes.ErrGRPCUserEmpty).Sub(changed), revocationMax)
	}
}

// Each user has two watches on each of two proxies: one through the role of the same name, and one through
// a shared role.
func changesEndTheAffectedWatches(t *testing.T, s *system) {
	s.addUser(t, "bystander", read("/shared/"))
	bystander, root, ctx := watchPrefix(t, s.as(t, "bystander"), "/shared/"), s.root(t), t.Context()
	for name, c := range map[string]struct {
		change  func(name string) error
		reason  error
		endsAll bool
	}{
		"revoke-permission": {reason: rpctypes.ErrGRPCPermissionDenied, change: func(name string) error {
			prefix := "/" + name + "/"
			return try(root.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: name, Key: []byte(prefix), RangeEnd: endOf(prefix)})).err
		}},
		"replace-permission": {reason: rpctypes.ErrGRPCPermissionDenied, change: func(name string) error {
			return try(root.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: write("/" + name + "/")})).err
		}},
		"revoke-role": {reason: rpctypes.ErrGRPCPermissionDenied, change: func(name string) error {
			return try(root.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: name, Role: name})).err
		}},
		"delete-role": {reason: rpctypes.ErrGRPCPermissionDenied, change: func(name string) error {
			return try(root.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: name})).err
		}},
		"delete-user": {reason: rpctypes.ErrGRPCInvalidAuthToken, endsAll: true, change: func(name string) error {
			return try(root.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: name})).err
		}},
		"change-password": {reason: rpctypes.ErrGRPCInvalidAuthToken, endsAll: true, change: func(name string) error {
			return try(root.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: name, Password: passwordOf("new")})).err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			own := "/" + name + "/"
			s.addUser(t, name, read(own))
			try(root.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: name, Role: "bystander"})).ok(t)
			token := s.login(t, name)
			streams := []*watchStream{watchPrefix(t, s.first.withToken(token), own), watchPrefix(t, s.last.withToken(token), own)}
			for _, w := range streams {
				w.add(t, "/shared/")
			}
			require.NoError(t, c.change(name))
			changed := time.Now()
			for _, w := range streams {
				require.Less(t, w.cancelled(t, c.reason).Sub(changed), revocationMax)
			}
			root.put(t, own+"key").ok(t)
			root.put(t, "/shared/"+name).ok(t)
			bystander.receives(t, "/shared/"+name)
			for _, w := range streams {
				if c.endsAll {
					second := w.next(t)
					require.True(t, second.GetCanceled())
					require.Less(t, second.at.Sub(changed), revocationMax)
				} else {
					w.receives(t, "/shared/"+name)
				}
				w.refused(t, createWatch(own+"key", nil), c.reason)
			}
		})
	}
}

func goClientReportsARevocation(t *testing.T, s *system) {
	s.addUser(t, "library", read("/library/"))
	c := try(clientv3.New(clientv3.Config{
		Endpoints: s.Endpoints(), Username: "library", Password: passwordOf("library"), DialTimeout: timeout, Logger: zap.NewNop(),
	})).ok(t)
	defer func() { _ = c.Close() }()
	responses := c.Watch(bounded(t), "/library/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	require.True(t, (<-responses).Created)
	try(s.root(t).RoleDelete(bounded(t), &pb.AuthRoleDeleteRequest{Role: "library"})).ok(t)
	var last error
	for response := range responses {
		last = response.Err()
	}
	require.ErrorContains(t, last, "permission denied")
}

// One transaction changes keys of both users, so their events share a revision.
func overlappingWatchesStayApart(t *testing.T, s *system) {
	watch := func(user, from, to string) *watchStream {
		permission := read("")
		permission.Key, permission.RangeEnd = []byte(from), []byte(to)
		s.addUser(t, user, permission)
		w := openWatchStream(t, s.as(t, user))
		w.refused(t, createWatch("/o/a", []byte("/o/d")), rpctypes.ErrGRPCPermissionDenied)
		require.NoError(t, w.stream.Send(createWatch(from, []byte(to))))
		require.False(t, w.next(t).GetCanceled())
		return w
	}
	left, right, root := watch("left", "/o/a", "/o/c"), watch("right", "/o/b", "/o/d"), s.root(t)
	all := watchPrefix(t, s.as(t, "root"), "/o/")
	var wantLeft, wantRight, wantAll []string
	for i := range 30 {
		a, b, c := fmt.Sprint("/o/a", i), fmt.Sprint("/o/b", i), fmt.Sprint("/o/c", i)
		try(root.Txn(bounded(t), onSuccess(
			putOp(&pb.PutRequest{Key: []byte(a)}), putOp(&pb.PutRequest{Key: []byte(b)}), putOp(&pb.PutRequest{Key: []byte(c)}),
		))).ok(t)
		wantLeft, wantRight, wantAll = append(wantLeft, a, b), append(wantRight, b, c), append(wantAll, a, b, c)
	}
	left.receives(t, wantLeft...)
	right.receives(t, wantRight...)
	all.receives(t, wantAll...)
}

// proxy2 keeps its links to the hubs, so events reach it but auth changes do not.
func cutOffProxyWithholdsEvents(t *testing.T, s *system, network *relay.Network) {
	s.addUser(t, "kept", read("/cut/"))
	s.addUser(t, "revoked", read("/cut/"))
	root := s.root(t)
	kept, revoked := watchPrefix(t, s.as(t, "kept"), "/cut/"), watchPrefix(t, s.as(t, "revoked"), "/cut/")
	connected := watchPrefix(t, root, "/cut/")
	defer network.Heal()
	for _, node := range s.members() {
		network.Set(relay.Held, relay.Link{From: "proxy2", To: node}, relay.Link{From: node, To: "proxy2"})
	}
	limit := time.After(revocationMax)
	try(root.RoleDelete(bounded(t), &pb.AuthRoleDeleteRequest{Role: "revoked"})).ok(t)
	<-limit
	var keys []string
	for i := range 20 {
		keys = append(keys, fmt.Sprint("/cut/", i))
		root.put(t, keys[i]).ok(t)
		connected.receives(t, keys[i])
	}
	healed := time.Now()
	network.Heal()
	require.True(t, kept.receives(t, keys...).After(healed), "an event was sent without confirmed rights")
	revoked.cancelled(t, rpctypes.ErrGRPCPermissionDenied)
}
