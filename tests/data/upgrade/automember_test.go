package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// identity is the state of a member that no upgrade or rollback may change.
type identity struct {
	Members, Ticket string
	ID, Generation  uint64
	Replica         bool
}

func identify(t *testing.T, c *framework.Cluster, name string) identity {
	t.Helper()
	conn, root := c.Conn(t, c.ClientURL(name)), asRoot(t, pb.NewAuthClient(c.Conn(t, c.ClientURL("s1"))))
	changes, err := changelogv1.NewChangelogClient(conn).Changes(root, &changelogv1.ChangesRequest{State: true})
	require.NoError(t, err)
	list, err := pb.NewClusterClient(conn).MemberList(root, &pb.MemberListRequest{Linearizable: true})
	require.NoError(t, err)
	own, err := pb.NewMaintenanceClient(conn).Status(root, &pb.StatusRequest{})
	require.NoError(t, err)
	ticket, err := os.ReadFile(filepath.Join(c.Data, name, "member", "ticket"))
	require.NoError(t, err)
	return identity{
		Members: fmt.Sprint(list.GetHeader().GetClusterId(), list.GetMembers()), Ticket: string(ticket),
		ID: own.GetHeader().GetMemberId(), Generation: changes.GetLineage(), Replica: own.GetIsLearner(),
	}
}

// describeLeases returns each lease with its granted TTL and its keys.
func describeLeases(t *testing.T, c *framework.Cluster) (leases []string) {
	t.Helper()
	conn := c.Conn(t, c.ClientURL("s1"))
	client, root := pb.NewLeaseClient(conn), asRoot(t, pb.NewAuthClient(conn))
	list, err := client.LeaseLeases(root, &pb.LeaseLeasesRequest{})
	require.NoError(t, err)
	for _, lease := range list.GetLeases() {
		ttl, err := client.LeaseTimeToLive(root, &pb.LeaseTimeToLiveRequest{ID: lease.GetID(), Keys: true})
		require.NoError(t, err)
		leases = append(leases, fmt.Sprintf("%x %d %q", lease.GetID(), ttl.GetGrantedTTL(), ttl.GetKeys()))
	}
	require.Len(t, leases, 9)
	return slices.Sorted(slices.Values(leases))
}

// growAutomatically adds the voters s2 and s3 and the replica r1 to a cluster of s1, by starting them.
func growAutomatically(t *testing.T, c *framework.Cluster, client *clientv3.Client) {
	t.Helper()
	listed := fmt.Sprintf("s1=%s,s2=%s,s3=%s", c.PeerURL("s1"), c.Reserve(t, "s2"), c.Reserve(t, "s3"))
	c.Reserve(t, "r1")
	c.StartNew(t, "s2", "--initial-cluster", listed)
	c.StartNew(t, "s3", "--initial-cluster", listed)
	c.StartNew(t, "r1", "--initial-cluster", listed, "--replica=true")
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		list, err := client.MemberList(bounded(t))
		require.NoError(collect, err)
		learners := map[string]bool{}
		for _, m := range list.Members {
			require.NotEmpty(collect, m.ClientURLs)
			learners[m.Name] = m.IsLearner
		}
		require.Equal(collect, map[string]bool{"s1": false, "s2": false, "s3": false, "r1": true}, learners)
	}, time.Minute, poll)
}

// writeThrough writes a key through one member, and checks that every member then has the same keys.
func writeThrough(t *testing.T, c *framework.Cluster, name, key string) {
	t.Helper()
	var revision int64
	var token string
	conn := c.Conn(t, c.ClientURL(name))
	withToken := func() context.Context {
		return metadata.AppendToOutgoingContext(bounded(t), rpctypes.TokenFieldNameGRPC, token)
	}
	require.EventuallyWithT(t, func(collect *assert.CollectT) { // the restart may have caused an election
		login, err := pb.NewAuthClient(conn).Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "root", Password: "secret"})
		require.NoError(collect, err)
		token = login.GetToken()
		put, err := pb.NewKVClient(conn).Put(withToken(), &pb.PutRequest{Key: []byte(key)})
		require.NoError(collect, err)
		revision = put.GetHeader().GetRevision()
	}, time.Minute, poll)
	hashes := map[uint32]bool{}
	for _, member := range c.Processes() {
		maintenance := pb.NewMaintenanceClient(c.Conn(t, c.ClientURL(member)))
		require.EventuallyWithT(t, func(collect *assert.CollectT) { // fails until the member has the revision
			hash, err := maintenance.HashKV(withToken(), &pb.HashKVRequest{Revision: revision})
			require.NoError(collect, err)
			hashes[hash.GetHash()] = true
		}, time.Minute, poll, member)
	}
	require.Len(t, hashes, 1, key)
}

// requireNotes checks that every segment in the bucket has notes, and that there are segments.
func requireNotes(t *testing.T, bucket string) {
	t.Helper()
	const skippableFrame = "\x50\x2a\x4d\x18"
	segments, err := filepath.Glob(filepath.Join(bucket, "segments", "*", "*.seg"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
	for _, path := range segments {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(data), skippableFrame, path)
	}
}

// A cluster has members that joined automatically, a replica, users and a backup. It is
// upgraded and rolled back one member at a time.
func TestAutomaticMembersAreUpgradedAndRolledBack(t *testing.T) {
	t.Parallel()
	old, current, bucket := framework.Released(t, "holdfast"), framework.Program(t, "holdfast"), t.TempDir()
	args := []string{"--auto-membership", "--bcrypt-cost=4"}
	c := framework.Standalone(t, framework.Options{Build: framework.Released, Args: args})
	client := c.Client(t)
	fill(t, client)
	growAutomatically(t, c, client)
	addRoot(t, pb.NewAuthClient(c.Conn(t, c.Endpoints()[0])))
	for _, command := range []string{
		"user add alice:pw", "role add reader", "role grant-permission reader read key --prefix", "user grant-role alice reader", "auth enable",
	} {
		_, stderr, err := c.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
	backUp(t, old, c, bucket, "released")
	requireNotes(t, bucket)

	order, identities := []string{"r1", "s3", "s2", "s1"}, map[string]identity{}
	for _, name := range order {
		identities[name] = identify(t, c, name)
		require.NotZero(t, identities[name].Generation)
		require.Equal(t, name == "r1", identities[name].Replica)
	}
	data, leases := describe(t, c), describeLeases(t, c)
	var written []string
	roll := func(step, program string, build func(testing.TB, string) string) {
		for _, name := range order {
			restartWith(t, c, name, build)
			written = append(written, "written "+step+" "+name)
			writeThrough(t, c, name, written[len(written)-1])
		}
		for _, name := range order {
			require.Equal(t, identities[name], identify(t, c, name), "%s after the %s", name, step)
			setAside, err := filepath.Glob(filepath.Join(c.Data, name, "set-aside-*"))
			require.NoError(t, err)
			require.Empty(t, setAside)
		}
		require.Equal(t, data, describe(t, c), step)
		require.Equal(t, leases, describeLeases(t, c), step)
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			output, err := run(t, program, "status", rootFlag, "--endpoints", c.ClientURL("s1"))
			require.NoError(collect, err, output)
			require.Regexp(collect, `(?ms)^ok: 3 of 3 voters.*^r1 +replica [^\n]* healthy$`, output)
		}, time.Minute, 5*poll)
		backUp(t, program, c, bucket, step)
	}
	roll("upgrade", current, framework.Program)
	slices.Reverse(order)
	roll("rollback", old, framework.Released)

	// The backup has continued its timeline, and both builds restore what both have written.
	var listed struct{ Ranges []struct{ Timeline int } }
	require.NoError(t, json.Unmarshal([]byte(must(t, current, "backup", "list", "--from", bucket, "--write-out", "json")), &listed))
	require.Len(t, listed.Ranges, 1)
	for _, build := range []func(testing.TB, string) string{framework.Program, framework.Released} {
		program, file := build(t, "holdfast"), filepath.Join(t.TempDir(), "restored.db")
		must(t, program, "backup", "verify", "--from", bucket)
		must(t, program, "backup", "restore", "--from", bucket, "--output", file)
		restored := framework.Standalone(t, framework.Options{Build: build, Before: restoreWith(program, file)})
		require.Equal(t, data, describe(t, restored))
		require.Equal(t, leases, describeLeases(t, restored))
		stdout, stderr, err := restored.Etcdctl(t, rootFlag, "get", "written", "--prefix", "--keys-only", "--sort-by=CREATE")
		require.NoError(t, err, stderr)
		require.Equal(t, written, strings.Split(strings.TrimSpace(stdout), "\n\n"))
	}
}
