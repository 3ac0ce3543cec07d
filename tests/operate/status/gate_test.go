package status

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// statusOfAll returns a function that runs `holdfast status` with all endpoints.
func statusOfAll(t *testing.T, c *framework.Cluster) func(args ...string) (output string, exitCode int) {
	t.Helper()
	flags := append(c.TLSFlags(t, ""), "--endpoints", strings.Join(c.Endpoints(), ","))
	return func(args ...string) (string, int) { return runStatus(t, slices.Concat(flags, args)...) }
}

// The manual's loop stops each process as soon as the gate opens, and never waits for one that it has started.
func TestARollingRestartKeepsWritesAvailable(t *testing.T) {
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				c := start(t, framework.Options{})
				status, client := statusOfAll(t, c), c.Client(t)
				for _, name := range slices.DeleteFunc(c.Processes(), func(name string) bool { return name == "nats" }) {
					output, code := status("--can-stop", name, "--wait=1m")
					require.Zero(t, code, output)
					c.Kill(t, name, syscall.SIGTERM)
					c.Wait(t, name)
					_, err := client.Put(t.Context(), "stopped", name)
					require.NoError(t, err)
					c.Launch(t, name)
				}
				output, code := status("--wait=1m")
				require.Zero(t, code, output)
				for _, endpoint := range c.Endpoints() {
					code, body := framework.Get(t, endpoint+"/readyz")
					require.Equal(t, 200, code, body)
				}
			})
		})
	}
}

func TestAPeerCertificateOfTheWrongCA(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		files := framework.NewCredentials(t)
		certFile, keyFile := filepath.Join(t.TempDir(), "s2.crt"), filepath.Join(t.TempDir(), "s2.key")
		hosts := []string{"127.0.0.1", "*" + world.Domain}
		issue := func(ca *certs.Authority, hosts ...string) {
			pair, err := ca.Issue(certs.Request{Hosts: hosts})
			require.NoError(t, err)
			require.NoError(t, pair.Write(certFile, keyFile))
		}
		issue(files.PeerCA, hosts...)
		c := framework.StandaloneCluster(t, framework.Options{Credentials: files, Extra: map[string][]string{
			"s2": {"--peer-cert-file", certFile, "--peer-key-file", keyFile},
		}})
		status := statusOfAll(t, c)
		awaitRefusal := func(cause string) {
			require.EventuallyWithT(t, func(ct *assert.CollectT) {
				output, _ := status()
				require.Regexp(ct, `warning: s2: cannot use .*s2.crt.*peers would refuse it: .*`+cause, output)
			}, timeout, poll)
		}

		issue(files.PeerCA, "another-host")
		awaitRefusal(`127\.0\.0\.1`)
		issue(files.ClientCA, hosts...)
		awaitRefusal("unknown authority")
		awaitLog(t, c, `s2.*cannot reload credentials.*peers would refuse it`)
		c.Kill(t, "s3", syscall.SIGTERM)
		c.Wait(t, "s3")
		c.Start(t, "s3")
		output, code := status("--can-stop=s1", "--wait=1m")
		require.Zero(t, code, "s2 has kept its certificate: %s", output)
	})
}

func TestFollowersThatCannotConnect(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		options, network := harness.Relayed(t)
		options.Args = []string{"--leader-priority=s1=1"}
		c := framework.StandaloneCluster(t, options)
		status := statusOfAll(t, c)
		awaitVerdict(t, c.ClientURL("s1"), 0, `^s1 +leader`, `^ok: 3 of 3 voters; 1 can fail`)

		heal := network.Inject(relay.Fault{From: "s2", To: "s3", Mutual: true, Mode: relay.Refused})
		awaitVerdict(t, strings.Join(c.Endpoints(), ","), 1, `\Afailed: Voters cannot connect: s. to s., s. to s.$`,
			`^degraded: 3 of 3 voters; .* one failure can stop writes$`)
		for name, want := range map[string]int{"s1": 1, "s2": 0, "s3": 0} {
			output, code := status("--can-stop", name, "--wait=10s")
			require.Equal(t, want, code, output)
		}
		heal()
		output, code := status("--can-stop=s1", "--wait=1m")
		require.Zero(t, code, output)
	})
}

func TestAWrongClusterSecretIsTheHeadline(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		other := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(other, []byte("another secret of this test\n"), 0o600))
		change := func(name string) {
			c.Kill(t, name, syscall.SIGTERM)
			c.Wait(t, name)
			c.Redefine(name, func(p *runner.Process) { p.Args = append(p.Args, "--cluster-secret-file="+other) })
			c.Launch(t, name)
		}
		change("proxy2")
		require.EventuallyWithT(t, func(ct *assert.CollectT) {
			output, _ := harness.Holdfast(t, "status", "--endpoints", c.Endpoints()[1])
			require.Contains(ct, output, "the consensus nodes refuse this proxy: give it their --cluster-secret-file")
		}, timeout, poll)
		change("n2")
		change("n3")
		awaitVerdict(t, c.Endpoints()[0], 1, `\Afailed: The proxy .* does not have the cluster secret of n2, n3$`)
	})
}

func TestARestartedMemberThatRefusesClientsFails(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		options, network := harness.Relayed(t)
		options.Args = []string{framework.SecretFlag(t)} // or s3 would seem down, because it cannot deliver its token
		c := framework.StandaloneCluster(t, options)
		c.Kill(t, "s3", syscall.SIGTERM)
		c.Wait(t, "s3")
		heal := network.Inject(relay.Fault{From: "s3", To: "s1", Mode: relay.Refused})
		healOther := network.Inject(relay.Fault{From: "s3", To: "s2", Mode: relay.Refused})
		c.Launch(t, "s3")
		awaitVerdict(t, c.ClientURL("s1"), 1, `\Afailed: Not serving clients yet: s3$`)
		heal()
		healOther()
		awaitVerdict(t, c.ClientURL("s1"), 0, works)
	})
}
