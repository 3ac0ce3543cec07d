package identity

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast")...))
}

const (
	timeout = 40 * time.Second
	poll    = 250 * time.Millisecond
	ready   = "ready to serve client requests"
)

// bothShapes runs a test on standalone members and on the split system.
func bothShapes(t *testing.T, test func(t *testing.T, split bool)) {
	t.Helper()
	t.Parallel()
	for name, split := range map[string]bool{"standalone": false, "split": true} {
		sim.Run(t, name, func(t *testing.T) { test(t, split) })
	}
}

// process is a member or a service on a simulated machine, whose DNS name is in all of its URLs.
type process struct {
	t                   *testing.T
	program             string
	machine, name, data string
	// flags follow the usual ones, and so override them.
	flags []string
	run   *launch.Process
}

func (p *process) url(port int) string {
	return fmt.Sprint("http://", p.machine, world.Domain, ":", port)
}
func (p *process) clientURL() string  { return p.url(2379) }
func (p *process) peerURL() string    { return p.url(2380) }
func (p *process) metricsURL() string { return p.url(2381) }

func (p *process) stop() *process {
	p.run.Stop(p.t)
	return p
}

func (p *process) await(text string) {
	p.t.Helper()
	p.run.Await(p.t, text)
}

// get requests a route of the metrics URL. The code is 0 if the process does not answer.
func (p *process) get(path string) (code int, body string) {
	return harness.Probe(p.t, p.metricsURL()+path)
}

// answers waits until a route of the metrics URL has the status code and contains the text.
func (p *process) answers(path string, code int, text string) {
	p.t.Helper()
	harness.AwaitProbe(p.t, p.metricsURL()+path, code, text, timeout, poll)
}

func (p *process) client() *clientv3.Client { return harness.Login(p.t, "", "", p.clientURL()) }

func (p *process) status(ctx context.Context) (*pb.StatusResponse, error) {
	conn := framework.Dial(p.t, framework.HostPort(p.t, p.clientURL()))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
}

func (p *process) id() uint64 {
	status, err := p.status(p.t.Context())
	require.NoError(p.t, err)
	return status.GetHeader().GetMemberId()
}

func (p *process) appliedIndex() uint64 {
	status, _ := p.status(p.t.Context()) // nil on failure
	return status.GetRaftAppliedIndex()
}

// cluster has members and, in the split shape, a proxy, a watch-hub and a lease-service.
type cluster struct {
	t                 *testing.T
	split             bool
	token             string
	members, services []*process
}

// newCluster returns a cluster that is not running. Its members have the names of their machines.
func newCluster(t *testing.T, split bool, token string, machines ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, split: split, token: token}
	for _, machine := range machines {
		c.members = append(c.members, c.newMember(machine))
	}
	if split {
		for _, program := range []string{"proxy", "watch-hub", "lease-service"} {
			c.services = append(c.services, c.newProcess(program, token+"-"+program))
		}
	}
	return c
}

func (c *cluster) newMember(machine string) *process {
	if c.split {
		return c.newProcess("consensus-node", machine)
	}
	return c.newProcess("holdfast", machine)
}

func (c *cluster) newProcess(program, machine string) *process {
	world.Current().Machine(machine)
	return &process{t: c.t, program: program, machine: machine, name: machine, data: filepath.Join(c.t.TempDir(), "data")}
}

// launch starts processes with flags for the present members, and does not wait.
func (c *cluster) launch(processes ...*process) {
	var initial, endpoints []string
	for _, m := range c.members {
		initial, endpoints = append(initial, m.name+"="+m.peerURL()), append(endpoints, m.peerURL())
	}
	const clients, peers = "http://0.0.0.0:2379", "http://0.0.0.0:2380"
	for _, p := range processes {
		// The first --name selects the machine.
		args := []string{"--name", p.machine, "--name=" + p.name, "--listen-metrics-urls=http://0.0.0.0:2381"}
		member := []string{
			"--data-dir", p.data, "--listen-peer-urls=" + peers, "--initial-advertise-peer-urls=" + p.peerURL(),
			"--initial-cluster=" + strings.Join(initial, ","), "--initial-cluster-token=" + c.token,
		}
		nodes := "--consensus-endpoints=" + strings.Join(endpoints, ",")
		switch p.program {
		case "holdfast":
			args = slices.Concat(args, member, []string{"--listen-client-urls=" + clients, "--advertise-client-urls=" + p.clientURL()})
		case "consensus-node":
			args = slices.Concat(args, member, []string{"--listen-admin-urls=" + clients, "--advertise-client-urls=" + c.services[0].clientURL()})
		case "proxy":
			args = append(args, nodes, "--listen-client-urls="+clients)
		default:
			args = append(args, nodes, "--listen-peer-urls="+peers, "--advertise-peer-urls="+p.peerURL())
		}
		p.run = launch.Start(c.t, exec.Command(framework.Program(c.t, p.program), append(args, p.flags...)...), timeout)
	}
}

// start launches processes and waits until they are healthy.
func (c *cluster) start(processes ...*process) {
	c.t.Helper()
	c.launch(processes...)
	for _, p := range processes {
		if p.program == "holdfast" || p.program == "consensus-node" {
			p.await(ready)
		}
		p.answers("/health", http.StatusOK, "")
	}
}

// startAll starts the whole cluster. The flags are added to each member.
func (c *cluster) startAll(flags ...string) *cluster {
	c.t.Helper()
	for _, m := range c.members {
		m.flags = append(m.flags, flags...)
	}
	c.start(slices.Concat(c.members, c.services)...)
	return c
}

// endpoints returns the processes that serve clients.
func (c *cluster) endpoints() []*process {
	if c.split {
		return c.services[:1]
	}
	return c.members
}

// move stops a member and gives it another machine. The caller starts it.
func (c *cluster) move(m *process, machine string) *process {
	world.Current().Machine(machine)
	m.stop().machine = machine
	return m
}

// join adds a member and starts it.
func (c *cluster) join(m *process) {
	c.t.Helper()
	client := c.endpoints()[0].client()
	harness.Await(c.t, func(ctx context.Context) error {
		_, err := client.MemberAdd(ctx, []string{m.peerURL()})
		return err
	})
	c.members, m.flags = append(c.members, m), append(m.flags, "--initial-cluster-state=existing")
	c.start(m)
}

// lead makes a member the leader.
func (c *cluster) lead(m *process) {
	c.t.Helper()
	id := m.id()
	harness.Await(c.t, func(ctx context.Context) error {
		for _, other := range c.members {
			conn := framework.Dial(c.t, framework.HostPort(c.t, other.clientURL()))
			_, _ = pb.NewMaintenanceClient(conn).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: id}) // only the leader accepts it
			_ = conn.Close()
		}
		if status, err := m.status(ctx); err != nil || status.GetLeader() != id {
			return fmt.Errorf("%s follows %x: %w", m.machine, status.GetLeader(), err)
		}
		return nil
	})
}

// serves waits until each process passes its health checks, and writes, watches and renews a lease.
func serves(processes ...*process) {
	for _, p := range processes {
		p.t.Helper()
		client := p.client()
		harness.Await(p.t, func(ctx context.Context) error { return use(ctx, client) })
		require.NoError(p.t, client.Close())
		p.answers("/health", http.StatusOK, "")
		p.answers("/readyz", http.StatusOK, "")
	}
}

func use(ctx context.Context, client *clientv3.Client) error {
	lease, err := client.Grant(ctx, 60)
	if err != nil {
		return err
	}
	if _, err := client.KeepAliveOnce(ctx, lease.ID); err != nil {
		return err
	}
	put, err := client.Put(ctx, "probe", "value")
	if err != nil {
		return err
	}
	if response := <-client.Watch(clientv3.WithRequireLeader(ctx), "probe", clientv3.WithRev(put.Header.GetRevision())); len(response.Events) == 0 {
		return fmt.Errorf("the watch ended without an event: %w", response.Err())
	}
	return nil
}

// reports waits until `holdfast status` has the exit code and prints the texts, and returns its output.
func (c *cluster) reports(code int, texts ...string) (output string) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(ct *assert.CollectT) {
		var got int
		output, got = harness.Holdfast(c.t, "status", "--endpoints", c.endpoints()[0].clientURL())
		output = strings.Join(strings.Fields(output), " ")
		require.Equal(ct, code, got, output)
		for _, text := range texts {
			require.Contains(ct, output, text)
		}
	}, timeout, time.Second)
	return output
}

// works checks every endpoint, and that `holdfast status` finds nothing down or unhealthy.
func (c *cluster) works() {
	c.t.Helper()
	serves(c.endpoints()...)
	require.EventuallyWithT(c.t, func(ct *assert.CollectT) {
		output, _ := harness.Holdfast(c.t, "status", "--endpoints", c.endpoints()[0].clientURL())
		require.NotRegexp(ct, `\b(down|unhealthy|degraded|failed)\b`, output)
		require.Contains(ct, output, "Reads, writes, watches and leases work")
	}, timeout, time.Second)
}

// staysHealthy checks the processes' health and readiness for longer than any periodic check takes.
func staysHealthy(t *testing.T, processes ...*process) {
	t.Helper()
	for range 10 {
		time.Sleep(time.Second)
		for _, p := range processes {
			for _, path := range []string{"/health", "/readyz"} {
				code, body := p.get(path)
				require.Equal(t, http.StatusOK, code, "%s of %s: %s", path, p.machine, body)
			}
		}
	}
}
