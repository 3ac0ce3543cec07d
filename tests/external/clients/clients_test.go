// Package clients runs programs in other languages on Holdfast, and on etcd as the control.
// `make test-clients` runs it, and names the Debian packages that it needs.
package clients

import (
	"context"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

var enabled = flag.Bool("clients", false, "run the tests, which need client libraries and HAProxy")

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

var bounded = testctx.Factory(3 * time.Minute)

func begin(t *testing.T) {
	t.Helper()
	if !*enabled {
		t.Skip("run `make test-clients`")
	}
	list, err := os.ReadFile("packages.txt")
	require.NoError(t, err)
	packages := strings.Fields(string(list))
	err = exec.CommandContext(t.Context(), "dpkg-query", append([]string{"--status"}, packages...)...).Run()
	need.That(t, err == nil, "needs `apt-get install %s`", strings.Join(packages, " "))
}

func TestProgramsGetWhatEtcdSends(t *testing.T) {
	begin(t)
	cheap := []string{"--bcrypt-cost=4"}
	members := framework.Options{Args: cheap}
	split := framework.Options{
		Args: []string{"--spread-streams"}, Extra: map[string][]string{"n1": cheap, "n2": cheap, "n3": cheap},
	}
	var control map[string][]string
	require.True(t, t.Run("etcd", func(t *testing.T) { control = play(t, framework.EtcdCluster(t, members)) }))
	aging := split
	aging.Args = []string{"--max-connection-age=2s"} // each connection gets a GOAWAY, as it does later in Compose
	for name, system := range map[string]struct {
		start   func(testing.TB, framework.Options) *framework.Cluster
		options framework.Options
	}{
		"standalone": {framework.StandaloneCluster, members},
		"split":      {framework.Split, split},
		"balanced":   {framework.Balanced, aging},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			require.Equal(t, control, play(t, system.start(t, system.options)))
		})
	}
}

// play runs the programs at the first endpoint while the cluster changes, and returns their transcripts by name.
func play(t *testing.T, c *framework.Cluster) map[string][]string {
	t.Helper()
	members := harness.Members(c)
	leader := members[len(members)-1] // no program is connected to it
	harness.MoveLeader(t, c, leader)
	hasProxies := slices.Contains(c.Processes(), "proxy2")
	if hasProxies {
		c.Kill(t, "proxy2", syscall.SIGKILL)
	}
	a := startAudience(t, c)
	a.tick(t)
	if hasProxies {
		c.Start(t, "proxy2")
		waiting := bounded(t)
		for strings.Count(c.Output(t), `"method":"Watch","moving"`) < 2 { // the watches in Go are moved
			require.NoError(t, clock.Pause(waiting, 250*time.Millisecond))
			a.tick(t)
		}
	}
	c.Kill(t, leader, syscall.SIGKILL)
	harness.Await(t, func(ctx context.Context) error {
		_, err := a.writer.Put(ctx, "/elected", "")
		return err
	})
	a.tick(t)
	transcripts := map[string][]string{}
	for _, p := range a.programs {
		transcripts[p.name] = p.finish(t)
	}
	require.NotContains(t, c.Output(t), `"component":"grpc"`, "a client has caused an error in the log")
	return transcripts
}

// audience is the programs, and some clients in Go that watch the same key.
type audience struct {
	writer   *clientv3.Client
	programs []*program
	watches  []clientv3.WatchChan
	ticks    int
}

func startAudience(t *testing.T, c *framework.Cluster) *audience {
	t.Helper()
	endpoint := c.Endpoints()[0]
	addUser(t, c.ClientAt(t, endpoint))
	a := &audience{writer: harness.Login(t, "app", "secret", endpoint)}
	for range 16 {
		a.watches = append(a.watches, harness.Login(t, "app", "secret", endpoint).Watch(bounded(t), "/tick"))
	}
	for _, command := range commands() {
		a.programs = append(a.programs, startProgram(t, command, endpoint))
		a.tick(t)
	}
	return a
}

// tick writes the next value of /tick, which must be the next response of every watch.
func (a *audience) tick(t *testing.T) {
	t.Helper()
	a.ticks++
	value := strconv.Itoa(a.ticks)
	_, err := a.writer.Put(bounded(t), "/tick", value)
	require.NoError(t, err)
	for _, p := range a.programs {
		p.expect(t, value)
	}
	for _, watch := range a.watches {
		response := <-watch
		require.Len(t, response.Events, 1, response.Err())
		require.Equal(t, value, string(response.Events[0].Kv.Value))
	}
}

// addUser enables auth, with a user who may use the keys that begin with a slash.
func addUser(t *testing.T, client *clientv3.Client) {
	t.Helper()
	ctx := bounded(t)
	_, err := client.RoleAdd(ctx, "app")
	require.NoError(t, err)
	_, err = client.RoleGrantPermission(ctx, "app", "/", "0", clientv3.PermissionType(clientv3.PermReadWrite))
	require.NoError(t, err)
	_, err = client.UserAdd(ctx, "app", "secret")
	require.NoError(t, err)
	_, err = client.UserGrantRole(ctx, "app", "app")
	require.NoError(t, err)
	harness.EnableAuth(t, client, "root")
}

// A process offers OpenMetrics while tracing is on, even if its collector accepts no spans.
func TestPythonReadsTheMetrics(t *testing.T) {
	begin(t)
	collector := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(collector.Close)
	options := framework.Options{OTLPEndpoint: framework.HostPort(t, collector.URL), Args: []string{"--metrics=extensive"}}
	for _, c := range []*framework.Cluster{framework.Standalone(t, options), framework.Split(t, options)} {
		_, err := c.Client(t).Put(bounded(t), "k", "v")
		require.NoError(t, err)
		args := []string{"testdata/scrape.py"}
		for _, name := range c.Processes() {
			if name != "nats" {
				args = append(args, harness.HTTPURL(c, name)+"/metrics")
			}
		}
		output, err := exec.CommandContext(bounded(t), python, args...).CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
}
