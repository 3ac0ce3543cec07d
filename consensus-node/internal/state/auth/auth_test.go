package auth_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// database holds rows by bucket and key.
type database map[string]map[string][]byte

func (d database) store(b *dbformat.Batch) {
	for _, row := range b.Rows {
		if d[row.Bucket] == nil {
			d[row.Bucket] = map[string][]byte{}
		}
		if d[row.Bucket][string(row.Key)] = row.Value; row.Delete {
			delete(d[row.Bucket], string(row.Key))
		}
	}
}

func (d database) rows(bucket string, fn func(key, value []byte) error) error {
	for _, key := range slices.Sorted(maps.Keys(d[bucket])) {
		if err := fn([]byte(key), d[bucket][key]); err != nil {
			return err
		}
	}
	return nil
}

// change applies a request in protobuf's text form.
func change(t *testing.T, table *auth.Table, b *dbformat.Batch, text string) error {
	t.Helper()
	request := &pb.InternalRaftRequest{}
	require.NoError(t, prototext.Unmarshal([]byte(text), request))
	_, err := table.Change(request, nil, b)
	return err
}

func enabled(t *testing.T, more ...string) *auth.Table {
	t.Helper()
	table := auth.New()
	for _, text := range append([]string{
		`auth_user_add:{name:"root"}`, `auth_user_grant_role:{user:"root" role:"root"}`, `auth_user_add:{name:"u"}`, `auth_enable:{}`,
	}, more...) {
		require.NoError(t, change(t, table, &dbformat.Batch{}, text))
	}
	return table
}

func hash(n int) auth.TokenHash { return auth.HashToken(fmt.Append(nil, n)) }

func login(table *auth.Table, b *dbformat.Batch, user string, n int, nowMs, expiresMs int64) error {
	return table.Login(user, table.View().Revision(), &journalv1.Login{TokenHash: []byte(hash(n)), NowMs: nowMs, ExpiresMs: expiresMs}, b)
}

// describe prints everything that a view reveals.
func describe(v *auth.View, tokens int) string {
	var out strings.Builder
	fmt.Fprintln(&out, v.Version(), v.RoleNames())
	for _, name := range v.UserNames() {
		user, _ := v.User(name)
		since, _ := v.Since(name)
		readable, _ := v.Caller(name).Readable()
		password, _ := user.PasswordHash()
		fmt.Fprintln(&out, name, since, user.Roles(), readable, string(password), v.Caller(name).Put(&pb.PutRequest{Key: []byte("b")}, nil))
	}
	for n := range tokens {
		user, expiresMs, _ := v.Token(hash(n))
		fmt.Fprintln(&out, user, expiresMs)
	}
	return out.String()
}

// After every random step, a table restored from the rows equals the running one and takes the next step
// in the same way. Earlier views stay as they were, and a refused change writes nothing.
func TestRestoredTableAgrees(t *testing.T) {
	const tokens = 20
	requests := []string{
		`auth_enable:{}`, `auth_enable:{}`, `auth_disable:{}`, `auth_user_add:{name:"USER" hashedPassword:"YQ=="}`, `auth_user_delete:{name:"USER"}`,
		`auth_user_change_password:{name:"USER" hashedPassword:"Yg=="}`, `auth_user_grant_role:{user:"USER" role:"ROLE"}`,
		`auth_user_grant_role:{user:"root" role:"root"}`, `auth_user_revoke_role:{name:"USER" role:"ROLE"}`, `auth_role_add:{name:"ROLE"}`,
		`auth_role_delete:{role:"ROLE"}`, `auth_role_grant_permission:{name:"ROLE" perm:{permType:KIND key:"a" range_end:"END"}}`,
		`auth_role_revoke_permission:{role:"ROLE" key:"a" range_end:"END"}`, "login", "login", "login", "extend",
	}
	seed := testutil.Seed(t)
	for round := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, round))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		table, db := auth.New(), database{}
		for now := range int64(400) {
			user, n := pick("root", "u", "v"), random.IntN(tokens)
			text := strings.NewReplacer("USER", user, "ROLE", pick("root", "r", "s"), "KIND", pick("READ", "WRITE", "READWRITE"),
				"END", pick("", "b", "c", `\0`)).Replace(pick(requests...))
			step := func(table *auth.Table) (b dbformat.Batch, err error) {
				switch text {
				case "login":
					err = login(table, &b, user, n, now, now+30)
				case "extend":
					table.Extend(&journalv1.ExtendTokens{TokenHashes: [][]byte{[]byte(hash(n))}, ExpiresMs: now + 30}, &b)
				default:
					err = change(t, table, &b, text)
				}
				return b, err
			}
			twin, err := auth.Restore(db.rows)
			require.NoError(t, err)
			view := table.View()
			before := describe(view, tokens)
			require.Equal(t, before, describe(twin.View(), tokens), "round %d", round)
			b, err := step(table)
			twinBatch, twinErr := step(twin)
			require.Equal(t, err, twinErr, "round %d: %s", round, text)
			require.Equal(t, b, twinBatch, "round %d: %s", round, text)
			require.Equal(t, before, describe(view, tokens), "round %d: %s changed a view", round, text)
			require.GreaterOrEqual(t, table.View().Version(), view.Version())
			if err != nil {
				require.Empty(t, b.Rows, "round %d: %s", round, text)
			}
			db.store(&b)
		}
	}
}

func TestTokensAreLimitedPerUser(t *testing.T) {
	table, b := enabled(t), &dbformat.Batch{}
	exists := func(n int) bool { _, _, ok := table.View().Token(hash(n)); return ok }
	require.NoError(t, login(table, b, "root", -1, 0, 1))
	for n := range auth.TokensPerUserMax + 1 {
		require.NoError(t, table.Login("u", 4, &journalv1.Login{TokenHash: []byte(hash(n)), ExpiresMs: int64(100 + n)}, &dbformat.Batch{}))
	}
	require.False(t, exists(0), "the token that expires first makes room")
	require.True(t, exists(1))
	require.True(t, exists(-1), "another user's token stays")

	table.Extend(&journalv1.ExtendTokens{TokenHashes: [][]byte{[]byte(hash(0)), []byte(hash(2))}, ExpiresMs: 1 << 30}, b)
	require.False(t, exists(0), "an extension revives nothing")
	require.NoError(t, login(table, b, "u", -2, 103, 500))
	require.Equal(t, []bool{false, true, false, true}, []bool{exists(1), exists(2), exists(3), exists(4)}, "a login drops expired tokens")
}

// etcd keeps the wider permission beside the new one if another range starts at the same key.
func TestAGrantReplacesTheSameRange(t *testing.T) {
	view := enabled(t, `auth_role_add:{name:"r"}`, `auth_user_grant_role:{user:"u" role:"r"}`,
		`auth_role_grant_permission:{name:"r" perm:{permType:READ key:"a"}}`,
		`auth_role_grant_permission:{name:"r" perm:{permType:READWRITE key:"a" range_end:"b"}}`,
		`auth_role_grant_permission:{name:"r" perm:{permType:READ key:"a" range_end:"b"}}`).View()
	permissions, err := view.Permissions("r")
	require.NoError(t, err)
	require.Len(t, permissions, 2)
	require.Equal(t, authpb.Permission_READ, permissions[1].GetPermType())
	require.Equal(t, rpctypes.ErrGRPCPermissionDenied, view.Caller("u").Put(&pb.PutRequest{Key: []byte("a1")}, nil))
}

// A longer name would be an invalid key for bbolt, and stop every member.
func TestLongNamesAreRefused(t *testing.T) {
	name := strings.Repeat("n", auth.NameBytesMax+1)
	for _, request := range []string{"auth_user_add", "auth_role_add"} {
		require.Equal(t, auth.ErrNameTooLong, change(t, auth.New(), &dbformat.Batch{}, fmt.Sprintf("%s:{name:%q}", request, name)))
	}
}

func TestDamagedRowsAreRefused(t *testing.T) {
	for _, row := range [][3]string{
		{"auth", "authRevision", "short"},
		{"authUsers", "u", "\xff"},
		{"authUsers", "u", "\x0a\x01v"},
		{"authRoles", "r", "\xff"},
		{"holdfast_auth_tokens", "hash", "123"},
		{"holdfast_auth_tokens", "hash", "12345678stranger"},
		{"holdfast_auth_passwords", "u", ""},
	} {
		_, err := auth.Restore(database{row[0]: {row[1]: []byte(row[2])}}.rows)
		require.ErrorContains(t, err, row[0])
	}
}
