package e2e

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A member that missed changes is forced into a new cluster while all services run. The revisions
// are reused for other changes, and no watch may deliver the lost ones.
func TestServicesDoNotOutliveAForcedCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		s := &system{Cluster: c, client: c.Client(t)}
		put(t, s, "k", "kept")
		require.Len(t, get(t, &system{Cluster: c, client: c.ClientAt(t, c.AdminURL("n1"))}, "k").Kvs, 1)
		c.Kill(t, "n1", syscall.SIGTERM)
		c.Wait(t, "n1")
		watch, _ := created(t, s, "k")
		lost := put(t, s, "k", "lost")
		require.Equal(t, "lost", string(collect(t, watch, 1)[0].Kv.Value), "a hub knows it")
		c.Kill(t, "n2", syscall.SIGKILL)
		c.Kill(t, "n3", syscall.SIGKILL)
		c.Restart(t, "n1", "--force-new-cluster=true", "--bump-revision=0")

		services := []string{"hub1", "hub2", "lease1", "lease2", "proxy1", "proxy2"}
		for _, name := range services {
			require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
		}
		c.StartAll(t, services...)
		s.client = c.Client(t)
		require.Equal(t, lost, put(t, s, "k", "new"))
		watch, _ = created(t, s, "k", clientv3.WithRev(lost))
		require.Equal(t, "new", string(collect(t, watch, 1)[0].Kv.Value))
		lease, err := s.client.Grant(bounded(t), 60)
		require.NoError(t, err)
		_, err = s.client.KeepAliveOnce(bounded(t), lease.ID)
		require.NoError(t, err)
		require.Subset(t, c.Running(), services, "those that began afterwards stay, while the view changes")
	})
}

const cheapLogins = "--bcrypt-cost=4"

// asRoot returns a new client of all endpoints for the user that saveWithAuth adds.
func asRoot(t *testing.T, c *framework.Cluster) *system {
	t.Helper()
	return &system{Cluster: c, client: harness.Login(t, "root", "pw", c.Endpoints()...)}
}

// saveWithAuth enables auth and returns the path of a snapshot that has the key "secret".
func saveWithAuth(t *testing.T, c *framework.Cluster) string {
	t.Helper()
	s, file := &system{Cluster: c, client: c.Client(t)}, filepath.Join(t.TempDir(), "saved.db")
	put(t, s, "secret", "saved")
	harness.EnableAuth(t, s.client, "pw")
	require.NoError(t, harness.SaveSnapshot(bounded(t), asRoot(t, c).client.ActiveConnection(), file))
	return file
}

func disableAuth(t *testing.T, c *framework.Cluster) {
	t.Helper()
	_, err := asRoot(t, c).client.AuthDisable(bounded(t))
	require.NoError(t, err)
}

func addRole(t *testing.T, c *framework.Cluster, name string) {
	t.Helper()
	_, err := asRoot(t, c).client.RoleAdd(bounded(t), name)
	require.NoError(t, err)
}

// replaceData kills the members and has program restore their data directories, with the flags that the
// members run with. Without a program the directories are left empty. token replaces the cluster token if set.
func replaceData(t *testing.T, c *framework.Cluster, program, snapshot, token string, members ...string) {
	t.Helper()
	for _, name := range members {
		c.Kill(t, name, syscall.SIGKILL)
	}
	for _, name := range members {
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, name)))
		args := []string{"snapshot", "restore", snapshot}
		c.Redefine(name, func(p *runner.Process) {
			if token != "" {
				p.Args[slices.Index(p.Args, "--initial-cluster-token")+1] = token
			}
			for _, flag := range []string{"--name", "--data-dir", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls"} {
				args = append(args, flag, p.Args[slices.Index(p.Args, flag)+1])
			}
		})
		if program != "" {
			output, err := launch.CombinedOutput(bounded(t), framework.Program(t, program), args...)
			require.NoError(t, err, output)
		}
	}
}

// watchAnonymously returns the events that a caller without credentials gets for "secret", from the first
// revision until the watch or its stream ends.
func watchAnonymously(t *testing.T, c *framework.Cluster) (events int) {
	t.Helper()
	stream, err := pb.NewWatchClient(c.Conn(t, c.Endpoints()[0])).Watch(bounded(t))
	if err != nil {
		return 0
	}
	create := &pb.WatchCreateRequest{Key: []byte("secret"), StartRevision: 1}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv reports a failure
	for events == 0 {
		response, err := stream.Recv()
		if err != nil || response.GetCanceled() {
			break
		}
		events += len(response.GetEvents())
	}
	return events
}

// The services last saw auth disabled, at a higher auth revision than the snapshot's, which has it enabled.
func TestServicesDoNotOutliveTheirGeneration(t *testing.T) {
	t.Parallel()
	for name, how := range map[string]struct{ program, token string }{
		"restore":                 {program: "holdfast"},
		"restore by etcdutl":      {program: "etcdutl"},
		"restore under new token": {program: "holdfast", token: "restored"},
		"empty data directories":  {},
	} {
		sim.Run(t, name, func(t *testing.T) {
			c := framework.Split(t, framework.Options{
				Without: []string{"hub2", "lease2"}, Extra: map[string][]string{"n1": {cheapLogins}, "n2": {cheapLogins}, "n3": {cheapLogins}},
			})
			snapshot := saveWithAuth(t, c)
			disableAuth(t, c)
			replaceData(t, c, how.program, snapshot, how.token, "n1", "n2", "n3")
			c.StartAll(t, "n1", "n2", "n3")
			require.Zero(t, watchAnonymously(t, c))

			services := []string{"hub1", "lease1", "proxy1", "proxy2"}
			for _, name := range services {
				require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
			}
			c.StartAll(t, services...)
			if how.program == "" {
				require.Empty(t, get(t, &system{client: c.Client(t)}, "secret").Kvs)
				return
			}
			require.Zero(t, watchAnonymously(t, c))
			require.Equal(t, "saved", string(get(t, asRoot(t, c), "secret").Kvs[0].Value))
		})
	}
}

// The restored cluster reaches the auth revision at which the lost history issued the token.
func TestJWTDoesNotOutliveItsGeneration(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		secret := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(secret, []byte("a secret"), 0o600))
		c := framework.Standalone(t, framework.Options{Args: []string{cheapLogins, "--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=" + secret}})
		login := func() string {
			response, err := pb.NewAuthClient(c.Conn(t, c.Endpoints()[0])).Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "root", Password: "pw"})
			require.NoError(t, err)
			return response.GetToken()
		}
		read := func(token string) error {
			ctx := metadata.AppendToOutgoingContext(bounded(t), rpctypes.TokenFieldNameGRPC, token)
			_, err := pb.NewKVClient(c.Conn(t, c.Endpoints()[0])).Range(ctx, &pb.RangeRequest{Key: []byte("secret")})
			return err
		}
		snapshot := saveWithAuth(t, c)
		addRole(t, c, "lost")
		lost := login()
		c.Kill(t, "s1", syscall.SIGKILL)
		c.Start(t, "s1")
		require.NoError(t, read(lost), "a restart continues the history")

		replaceData(t, c, "holdfast", snapshot, "", "s1")
		c.Start(t, "s1")
		addRole(t, c, "new")
		require.ErrorIs(t, read(lost), rpctypes.ErrGRPCInvalidAuthToken)
		require.NoError(t, read(login()))
	})
}

// The member keeps running, and has a longer log and a higher term than the restored ones, so it would win the
// first election. It leads, and still says so when the first restored member starts.
func TestMemberOfAnEarlierGenerationIsRefused(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{Args: []string{cheapLogins}})
		snapshot, root := saveWithAuth(t, c), asRoot(t, c)
		put(t, root, "secret", "lost")
		id := memberID(t, root.client, "s3")
		harness.Await(t, func(ctx context.Context) (err error) {
			for _, endpoint := range c.Endpoints() { // only the leader accepts it
				if _, err = harness.Login(t, "root", "pw", endpoint).MoveLeader(ctx, id); err == nil {
					break
				}
			}
			return err
		})
		replaceData(t, c, "holdfast", snapshot, "", "s1", "s2")
		c.Launch(t, "s1")
		require.Eventually(t, func() bool {
			return strings.Contains(c.Output(t), "belongs to another generation of the cluster than member")
		}, 3*timeout, 50*time.Millisecond)
		c.Start(t, "s2")
		client := harness.Login(t, "root", "pw", c.ClientURL("s2"))
		require.Equal(t, "saved", string(get(t, &system{client: client}, "secret").Kvs[0].Value))
		code, body := framework.Get(t, c.ClientURL("s3")+"/health")
		require.Equal(t, http.StatusServiceUnavailable, code, body)
	})
}

// A copy of the data directories has the same generation, but an earlier auth state than the proxies have seen.
func TestProxiesDoNotOutliveARollbackToACopy(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{
			Without: []string{"hub2", "lease2"}, Extra: map[string][]string{"n1": {cheapLogins}, "n2": {cheapLogins}, "n3": {cheapLogins}},
		})
		saveWithAuth(t, c)
		copies := t.TempDir()
		restart := func(change func(dir, copied string) error) {
			nodes := []string{"n1", "n2", "n3"}
			for _, name := range nodes {
				c.Kill(t, name, syscall.SIGKILL)
			}
			for _, name := range nodes {
				require.NoError(t, change(filepath.Join(c.Data, name), filepath.Join(copies, name)))
			}
			c.StartAll(t, nodes...)
		}
		restart(func(dir, copied string) error { return exec.Command("cp", "-a", dir, copied).Run() })
		disableAuth(t, c)
		require.Equal(t, 1, watchAnonymously(t, c))
		restart(func(dir, copied string) error { return errors.Join(os.RemoveAll(dir), os.Rename(copied, dir)) })
		require.Zero(t, watchAnonymously(t, c))
		require.Equal(t, failure.ExitInput, c.ExitCode(t, "proxy1"))
	})
}
