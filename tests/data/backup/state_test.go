package backup

import (
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// state is everything that a restore must reproduce, apart from passwords.
type state struct {
	Revision     int64
	Keys         map[string]keyState
	Leases       map[int64]int64
	Users, Roles map[string]string
}

type keyState struct {
	Value                       string
	Create, Mod, Version, Lease int64
}

func newState() state {
	return state{Revision: 1, Keys: map[string]keyState{}, Leases: map[int64]int64{}, Users: map[string]string{}, Roles: map[string]string{}}
}

func (s state) put(kv *mvccpb.KeyValue) {
	s.Keys[string(kv.Key)] = keyState{string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
}

func describe(role string, permissions []*authpb.Permission) (text string) {
	if role == "root" { // RoleGet reports a permission that is not stored
		return ""
	}
	for _, p := range permissions {
		text += fmt.Sprintf("%v %q-%q;", p.PermType, p.Key, p.RangeEnd)
	}
	return text
}

// liveState reads a cluster that nothing writes to.
func liveState(t *testing.T, client *clientv3.Client) state {
	t.Helper()
	ctx, s := bounded(t), newState()
	all := ok(client.Get(ctx, "", clientv3.WithPrefix()))(t)
	s.Revision = all.Header.Revision
	for _, kv := range all.Kvs {
		s.put(kv)
	}
	for _, lease := range ok(client.Leases(ctx))(t).Leases {
		s.Leases[int64(lease.ID)] = ok(client.TimeToLive(ctx, lease.ID))(t).GrantedTTL
	}
	for _, name := range ok(client.UserList(ctx))(t).Users {
		s.Users[name] = strings.Join(ok(client.UserGet(ctx, name))(t).Roles, ",")
	}
	for _, name := range ok(client.RoleList(ctx))(t).Roles {
		s.Roles[name] = describe(name, ok(client.RoleGet(ctx, name))(t).Perm)
	}
	return s
}

// eachRow visits a bucket of a snapshot file.
func eachRow(t *testing.T, path, bucket string, visit func(key, value []byte)) {
	t.Helper()
	db := ok(bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true}))(t)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucket)).ForEach(func(key, value []byte) error { visit(key, value); return nil })
	}))
}

func decode[M proto.Message](t *testing.T, value []byte, m M) M {
	t.Helper()
	require.NoError(t, proto.Unmarshal(value, m))
	return m
}

// fileState reads a snapshot file with etcd's definitions and none of the product's code.
func fileState(t *testing.T, path string) state {
	t.Helper()
	s := newState()
	eachRow(t, path, "key", func(key, value []byte) {
		s.Revision = int64(binary.BigEndian.Uint64(key))
		if kv := decode(t, value, &mvccpb.KeyValue{}); len(key) == 18 || len(kv.Key) == 0 {
			delete(s.Keys, string(kv.Key))
		} else {
			s.put(kv)
		}
	})
	eachRow(t, path, "meta", func(key, value []byte) {
		if string(key) == "scheduledCompactRev" {
			s.Revision = max(s.Revision, int64(binary.BigEndian.Uint64(value)))
		}
	})
	eachRow(t, path, "lease", func(_, value []byte) {
		lease := decode(t, value, &pb.LeaseCheckpoint{}) // it has the field numbers of a stored ID and TTL
		s.Leases[lease.ID] = lease.Remaining_TTL
	})
	eachRow(t, path, "authUsers", func(key, value []byte) {
		s.Users[string(key)] = strings.Join(decode(t, value, &authpb.User{}).Roles, ",")
	})
	eachRow(t, path, "authRoles", func(key, value []byte) {
		s.Roles[string(key)] = describe(string(key), decode(t, value, &authpb.Role{}).KeyPermission)
	})
	return s
}

func put(t *testing.T, client *clientv3.Client, key, value string, options ...clientv3.OpOption) int64 {
	t.Helper()
	return ok(client.Put(bounded(t), key, value, options...))(t).Header.Revision
}

func quickPasswords() framework.Options { return framework.Options{Args: []string{"--bcrypt-cost=4"}} }

func enableAuth(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx := bounded(t)
	ok(client.UserAdd(ctx, "root", "secret"))(t)
	ok(client.UserGrantRole(ctx, "root", "root"))(t)
	ok(client.AuthEnable(ctx))(t)
}

// login returns a client that authenticates with a password.
func login(t *testing.T, c *framework.Cluster, user, password string) *clientv3.Client {
	t.Helper()
	client := ok(clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints(), TLS: c.TLSConfig(t, ""), Username: user, Password: password, DialTimeout: timeout, Context: context.Background(),
	}))(t)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// restoredBy returns options for a cluster whose data a tool restores from a snapshot file. Unless extra says
// otherwise, it keeps the revisions, which the tests compare or use again.
func restoredBy(tool, path string, extra ...string) framework.Options {
	options := quickPasswords()
	options.Before = func(tb testing.TB, _ string, flags []string) {
		args := append([]string{"snapshot", "restore", path, "--bump-revision=0"}, extra...)
		for i, flag := range flags {
			name, _, joined := strings.Cut(flag, "=")
			if !slices.Contains([]string{"--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls", "--initial-cluster-token"}, name) {
				continue
			}
			if args = append(args, flag); !joined {
				args = append(args, flags[i+1])
			}
		}
		out, err := exec.Command(framework.Program(tb, tool), args...).CombinedOutput()
		require.NoError(tb, err, "%s", out)
	}
	return options
}
