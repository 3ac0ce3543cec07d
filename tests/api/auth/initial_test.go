package auth

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// initialPassword returns the flag with a file that has the given content.
func initialPassword(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return "--initial-root-password-file=" + path
}

// requireClosed checks that an anonymous client's first call is refused, and that root has the password.
func requireClosed(t *testing.T, c *framework.Cluster, endpoint, password string) {
	t.Helper()
	anonymous := newClient(c.Conn(t, endpoint))
	_, err := anonymous.Range(bounded(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true}, grpc.WaitForReady(true))
	require.ErrorIs(t, err, rpctypes.ErrGRPCUserEmpty)
	anonymous.put(t, "k").fails(t, rpctypes.ErrGRPCUserEmpty)
	try(harness.Login(t, "root", password, endpoint).RoleGet(bounded(t), "root")).ok(t)
}

// stop ends processes and waits for them.
func stop(t *testing.T, c *framework.Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		c.Kill(t, name, syscall.SIGTERM)
		c.Wait(t, name)
	}
}

func TestInitialRootPasswordClosesANewCluster(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		flags := []string{initialPassword(t, "first\n"), "--bcrypt-cost=4"}
		extra := map[string][]string{"s1": flags, "s2": flags, "s3": flags, "n1": flags, "n2": flags, "n3": flags}
		c := run(t, framework.Options{Extra: extra})
		for _, endpoint := range c.Endpoints() {
			requireClosed(t, c, endpoint, "first")
		}
	})
}

func TestInitialRootPasswordIsAudited(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		flags := []string{initialPassword(t, "first secret"), "--bcrypt-cost=4", "--audit-log=" + path}
		c := framework.Standalone(t, framework.Options{Args: flags})
		requireClosed(t, c, c.Endpoints()[0], "first secret")
		stop(t, c, "s1")

		log, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, method := range []string{"UserAdd", "RoleAdd", "UserGrantRole", "AuthEnable"} {
			require.Regexp(t, `"method":"`+method+`".*"outcome":"ok"`, string(log))
		}
		require.NotContains(t, string(log), "first secret")
	})
}

// Hashing at a high cost keeps the member between its election and the enabling of auth.
func TestNoCallIsServedBeforeTheInitialRootPassword(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	newClient(c.Conn(t, c.Endpoints()[0])).put(t, "k").ok(t)
	stop(t, c, "s1")
	c.Redefine("s1", func(p *runner.Process) { p.Args = append(p.Args, initialPassword(t, "first"), "--bcrypt-cost=13") })
	c.Launch(t, "s1")

	stream := try(newClient(c.Conn(t, c.Endpoints()[0])).Watch(bounded(t), grpc.WaitForReady(true))).ok(t)
	create := &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	requireClosed(t, c, c.Endpoints()[0], "first")
	for {
		response, err := stream.Recv()
		require.Empty(t, response.GetEvents())
		if err != nil || response.GetCanceled() {
			return
		}
	}
}

func TestInitialRootPasswordNeedsOnlyAQuorum(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		stop(t, c, "s1", "s2", "s3")
		for _, name := range []string{"s1", "s2", "s3"} {
			c.Redefine(name, func(p *runner.Process) { p.Env = []string{"ETCD_ROOT_PASSWORD=first"} })
		}
		c.StartAll(t, "s1", "s2")
		requireClosed(t, c, c.ClientURL("s1"), "first")
		c.Start(t, "s3")
		requireClosed(t, c, c.ClientURL("s3"), "first")
	})
}

// Only the upgraded follower gets the variable. The leader runs the latest release without it.
func TestFirstUpgradedMemberAppliesTheInitialRootPassword(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Build: framework.Released, Args: []string{"--bcrypt-cost=4"}})
	try(c.Client(t).UserAdd(bounded(t), "root", "left over")).ok(t)
	leader, followers := harness.Leader(t, c)
	upgraded := followers[0]
	c.Redefine(upgraded, func(p *runner.Process) { p.Env = []string{"ETCD_ROOT_PASSWORD=first"} })
	for _, build := range []func(testing.TB, string) string{framework.Program, framework.Released} {
		stop(t, c, upgraded)
		c.UseBuild(t, upgraded, build)
		c.Start(t, upgraded)
		requireClosed(t, c, c.ClientURL(upgraded), "first")
		requireClosed(t, c, c.ClientURL(leader), "first")
	}
}

func TestInitialRootPasswordUndoesNoLaterChange(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{initialPassword(t, "first"), "--bcrypt-cost=4"}})
		endpoint := c.Endpoints()[0]
		try(harness.Login(t, "root", "first", endpoint).UserChangePassword(bounded(t), "root", "second")).ok(t)
		stop(t, c, "s1")
		c.Start(t, "s1")
		requireClosed(t, c, endpoint, "second")

		try(harness.Login(t, "root", "second", endpoint).AuthDisable(bounded(t))).ok(t)
		stop(t, c, "s1")
		c.Start(t, "s1")
		newClient(c.Conn(t, endpoint)).put(t, "k").ok(t)
	})
}

func TestInitialRootPasswordClosesARestoredCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		source, snapshot := framework.Standalone(t, framework.Options{}), filepath.Join(t.TempDir(), "snapshot.db")
		newClient(source.Conn(t, source.Endpoints()[0])).put(t, "saved").ok(t)
		require.NoError(t, harness.SaveSnapshot(bounded(t), source.Conn(t, source.Endpoints()[0]), snapshot))

		restore := func(tb testing.TB, _ string, flags []string) {
			tb.Helper()
			args := []string{"snapshot", "restore", snapshot}
			for name := range strings.FieldsSeq("name data-dir initial-cluster initial-advertise-peer-urls") {
				if i := slices.Index(flags, "--"+name); i >= 0 {
					args = append(args, flags[i:i+2]...)
				}
			}
			output, code := harness.Holdfast(tb, args...)
			require.Zero(tb, code, output)
		}
		c := framework.Standalone(t, framework.Options{Before: restore, Args: []string{initialPassword(t, "first")}})
		requireClosed(t, c, c.Endpoints()[0], "first")
		require.Len(t, try(harness.Login(t, "root", "first", c.Endpoints()...).Get(bounded(t), "saved")).ok(t).Kvs, 1)
	})
}
