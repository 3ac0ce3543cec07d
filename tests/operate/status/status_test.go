package status

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/impair"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestMain(m *testing.M) {
	impair.Main()
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcdctl")...))
}

const (
	timeout = 30 * time.Second
	poll    = 100 * time.Millisecond
)

// overview maps "name kind" to health. The kind is "member" or the role of a service.
type overview map[string]string

// runStatus returns the standard output and the exit code of `holdfast status`.
func runStatus(t *testing.T, args ...string) (stdout string, exitCode int) {
	t.Helper()
	stdout, err := launch.Output(t.Context(), framework.Program(t, "holdfast"), append([]string{"status"}, args...)...)
	return stdout, launch.ExitCode(err)
}

// awaitStatus waits until `holdfast status` prints the overview and exits with the code.
func awaitStatus(t *testing.T, c *framework.Cluster, want overview, code int) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		stdout, exitCode := runStatus(t, "-w", "json", "--endpoints", strings.Join(c.Endpoints(), ","))
		var printed struct {
			Instances []struct {
				Name, Role, ID, Version, Health string
				Lag                             *uint64
			}
		}
		require.NoError(ct, json.Unmarshal([]byte(stdout), &printed))
		got := overview{}
		for _, i := range printed.Instances {
			if i.ID != "" {
				i.Role = "member"
			}
			require.NotContains(ct, got, i.Name+" "+i.Role)
			got[i.Name+" "+i.Role] = i.Health
			if i.Health != "down" {
				require.NotEqual(ct, "unknown", i.Version)
				require.NotNil(ct, i.Lag)
			}
		}
		require.Equal(ct, want, got, "%s", stdout)
		require.Equal(ct, code, exitCode)
	}, timeout, poll)
}

// awaitHealth waits until /health under url has the code and a reason that matches the pattern.
func awaitHealth(t *testing.T, url string, code int, pattern string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		got, body := framework.Get(t, url+"/health")
		var answer struct{ Health, Reason string }
		require.NoError(ct, json.Unmarshal([]byte(body), &answer))
		require.Regexp(ct, pattern, answer.Reason)
		require.Equal(ct, code, got)
		require.Equal(ct, fmt.Sprint(code == http.StatusOK), answer.Health)
	}, timeout, poll)
}

func awaitLog(t *testing.T, c *framework.Cluster, pattern string) {
	t.Helper()
	line := regexp.MustCompile(pattern)
	require.Eventually(t, func() bool { return line.MatchString(c.Output(t)) }, timeout, poll, pattern)
}

// requireProbesPass runs what the load balancer, Compose, Kubernetes and the cluster runner ask of a
// process that serves clients.
func requireProbesPass(t *testing.T, c *framework.Cluster, endpoint string) {
	t.Helper()
	awaitHealth(t, endpoint, http.StatusOK, "^$")
	for _, path := range []string{
		"/health?unhealthy=404&exclude=NOSPACE&exclude=CORRUPT",
		"/health?unhealthy=404&serializable=true&exclude=NOSPACE&exclude=CORRUPT",
		"/health?unhealthy=404&cached=true", "/health?unhealthy=404&cached=true&serializable=true",
		"/readyz", "/livez", "/version",
	} {
		code, body := framework.Get(t, endpoint+path)
		require.Equal(t, http.StatusOK, code, "%s: %s", path, body)
	}
	check, err := healthpb.NewHealthClient(c.Conn(t, endpoint)).Check(t.Context(), &healthpb.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, healthpb.HealthCheckResponse_SERVING, check.GetStatus())
	if world.Current() == nil {
		requireSuccess(t, "etcdctl", "--endpoints", endpoint, "endpoint", "health")
		return
	}
	// These are the calls and the timeout of that command.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	client := c.ClientAt(t, endpoint)
	_, err = client.Get(ctx, "health")
	require.NoError(t, err)
	alarms, err := client.AlarmList(ctx)
	require.NoError(t, err)
	require.Empty(t, alarms.Alarms)
}

func requireSuccess(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := launch.CombinedOutput(t.Context(), framework.Program(t, program), args...)
	require.NoError(t, err, "%s", out)
}

// awaitStatusErrors waits until the errors of etcd's Status, joined by newlines, match the pattern.
func awaitStatusErrors(t *testing.T, c *framework.Cluster, pattern string) {
	t.Helper()
	client := pb.NewMaintenanceClient(c.Conn(t, c.Endpoints()[0]))
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		response, err := client.Status(t.Context(), &pb.StatusRequest{})
		require.NoError(ct, err)
		require.Regexp(ct, pattern, strings.Join(response.GetErrors(), "\n"))
	}, timeout, poll)
}

func healthySplit() overview {
	return overview{
		"n1 member": "healthy", "n2 member": "healthy", "n3 member": "healthy",
		"proxy1 proxy": "healthy", "proxy2 proxy": "healthy", "hub1 watch-hub": "healthy", "hub2 watch-hub": "healthy",
		"lease1 lease-service": "healthy", "lease2 lease-service": "healthy",
	}
}

func TestSplitMembersFail(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, want := framework.Split(t, framework.Options{}), healthySplit()
		awaitStatus(t, c, want, 0)
		awaitStatusErrors(t, c, "^$")
		address := framework.HostPort(t, c.PeerURL("n3"))
		unreachable := `^member "n3" \([0-9a-f]+\) at ` + address + ` is unreachable: `

		c.Kill(t, "n3", syscall.SIGSTOP)
		awaitStatusErrors(t, c, unreachable+"no response for 3s$")
		want["n3 member"] = "down"
		awaitStatus(t, c, want, 1)
		c.Kill(t, "n3", syscall.SIGKILL)
		awaitStatusErrors(t, c, unreachable+".*connection refused$")

		requireProbesPass(t, c, c.Endpoints()[0])
		for name, program := range map[string]string{"n1": "consensus-node", "proxy1": "proxy", "hub1": "watch-hub", "lease1": "lease-service"} {
			awaitHealth(t, harness.HTTPURL(c, name), http.StatusOK, "^$")
			requireSuccess(t, program, "health", "--listen-metrics-urls", harness.HTTPURL(c, name))
		}

		c.Kill(t, "n2", syscall.SIGKILL)
		awaitHealth(t, c.Endpoints()[0], http.StatusServiceUnavailable, "^RAFT NO LEADER$")
		awaitCachedFailure(t, c.Endpoints()[0])
		code, body := framework.Get(t, c.Endpoints()[0]+"/health?cached=true&serializable=true")
		require.Equal(t, http.StatusOK, code, body)
		maps.Copy(want, overview{
			"n1 member": "unhealthy", "n2 member": "down", "proxy1 proxy": "unhealthy", "proxy2 proxy": "unhealthy",
			"lease1 lease-service": "unhealthy", "lease2 lease-service": "unhealthy",
		})
		awaitStatus(t, c, want, 1)
		awaitVerdict(t, c.Endpoints()[0], 1, `\Afailed: Writes and linearizable reads fail: there is no quorum. 1 of 3 voters reachable; writes need 2; down: \w+, \w+$`)

		c.Kill(t, "n1", syscall.SIGKILL)
		address = framework.HostPort(t, c.PeerURL("n1"))
		services := []string{"proxy1", "hub1", "lease1"}
		for _, name := range services {
			awaitHealth(t, harness.HTTPURL(c, name), http.StatusServiceUnavailable, "^no consensus node reached: (.*; )?"+address+": [^;]*connection refused")
			// Only the first failure is logged, and a dial that meets the dying process is reset.
			awaitLog(t, c, name+`.*consensus node is unreachable.*`+address+`.*connection (refused|reset by peer)`)
		}
		c.StartAll(t, "n1", "n2", "n3")
		awaitStatus(t, c, healthySplit(), 0)
		for _, name := range services {
			awaitLog(t, c, name+`.*consensus node is reachable again.*`+address)
		}

		for _, name := range []string{"n1", "n2", "n3"} {
			c.Kill(t, name, syscall.SIGSTOP)
			defer c.Kill(t, name, syscall.SIGKILL)
		}
		awaitCachedFailure(t, harness.HTTPURL(c, "proxy1"))
	})
}

// awaitCachedFailure waits until /health?cached=true fails. No answer may take so long that the load balancer
// would take the proxy for frozen.
func awaitCachedFailure(t *testing.T, url string) {
	t.Helper()
	const checkTimeout = 1500 * time.Millisecond // in deploy/haproxy
	var slowest time.Duration
	require.Eventually(t, func() bool {
		began := time.Now()
		code, _ := framework.Get(t, url+"/health?cached=true")
		slowest = max(slowest, time.Since(began))
		return code == http.StatusServiceUnavailable
	}, timeout, poll)
	require.Less(t, slowest, checkTimeout)
}

func TestSplitServicesFail(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, want := framework.Split(t, framework.Options{}), healthySplit()
		awaitStatus(t, c, want, 0)
		stopped := []string{"proxy1", "hub1", "lease1"}
		for _, signal := range []os.Signal{syscall.SIGKILL, syscall.SIGTERM} {
			want := healthySplit()
			for _, name := range stopped {
				c.Kill(t, name, signal)
				c.Wait(t, name)
			}
			for _, key := range []string{"proxy1 proxy", "hub1 watch-hub", "lease1 lease-service"} {
				if delete(want, key); signal == syscall.SIGKILL {
					want[key] = "down"
				}
			}
			awaitStatus(t, c, want, 0) // the other instances do the work
			if signal == syscall.SIGKILL {
				awaitVerdict(t, c.Endpoints()[1], 0, works, `^warning: Gone without .*: proxy1, hub1, lease1$`)
			}
			c.StartAll(t, stopped...)
			awaitStatus(t, c, healthySplit(), 0)
		}

		// A paused process stays joined, but the proxies cannot reach it.
		c.Kill(t, "hub2", syscall.SIGSTOP)
		address := fmt.Sprintf("127.0.0.1:%d", c.Ports["hub2"].Peer)
		awaitHealth(t, c.Endpoints()[1], http.StatusOK, `^watch-hub "hub2" at `+address+` is unreachable: no response`)
		awaitLog(t, c, `proxy2.*watch-hub is unreachable.*`+address)
		maps.Copy(want, overview{"hub2 watch-hub": "down", "proxy1 proxy": "unhealthy", "proxy2 proxy": "unhealthy"})
		awaitStatus(t, c, want, 1)
		c.Kill(t, "hub2", syscall.SIGCONT)
		awaitStatus(t, c, healthySplit(), 0)
	})
}

func TestStandaloneMemberFails(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, want := framework.StandaloneCluster(t, framework.Options{}), overview{}
		set := func(name, health string) {
			for _, kind := range []string{"member", "proxy", "watch-hub", "lease-service"} {
				want[name+" "+kind] = health
			}
		}
		for _, name := range c.Processes() {
			set(name, "healthy")
		}
		awaitStatus(t, c, want, 0)
		removed, err := c.Client(t).Status(t.Context(), c.ClientURL("s3"))
		require.NoError(t, err)

		c.Kill(t, "s3", syscall.SIGKILL)
		set("s3", "down")
		awaitStatus(t, c, want, 1)
		awaitVerdict(t, c.ClientURL("s1"), 1, stillWorks,
			`\Afailed: 1 of 3 Holdfast processes down: s3. That leaves 2 of 3 voters; one more failure stops writes\n  next: .*\nnote: .*\n\n`)
		requireProbesPass(t, c, c.ClientURL("s1"))
		requireSuccess(t, "holdfast", "health", "--listen-client-urls", c.ClientURL("s1"))
		awaitStatusErrors(t, c, "^$") // as in etcd, a member reports only on itself

		c.Start(t, "s3")
		requireSuccess(t, "holdfast", "status", "--endpoints", c.ClientURL("s1")) // before s1 has rejoined s3
		c.Kill(t, "s3", syscall.SIGKILL)

		client := c.ClientAt(t, c.ClientURL("s1"))
		require.Eventually(t, func() bool { // refused until the members have been connected for 5 s
			_, err := client.MemberRemove(t.Context(), removed.Header.GetMemberId())
			return err == nil
		}, timeout, poll)
		maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, "s3 ") })
		awaitStatus(t, c, want, 0)
		awaitVerdict(t, c.ClientURL("s1"), 0, `^warning: The number of voters is even`, `^warning: s1: --initial-cluster differs .*`+c.PeerURL("s3"))
	})
}
