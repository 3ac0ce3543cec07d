package status_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/cli/internal/status"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

type fakeProxy struct {
	statusv1.UnimplementedClusterServer
	instances []*statusv1.Instance
	verdict   *statusv1.Verdict
}

func (p fakeProxy) Overview(context.Context, *statusv1.OverviewRequest) (*statusv1.OverviewResponse, error) {
	return &statusv1.OverviewResponse{ClusterId: 0xc1, Instances: p.instances, Verdict: p.verdict}, nil
}

// listen returns a listener that accepts connections and stays silent until it is served.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// serve returns the address of a proxy without findings. Without instances, it does not serve the overview.
func serve(t *testing.T, instances ...*statusv1.Instance) string {
	t.Helper()
	return serveVerdict(t, &statusv1.Verdict{Processes: instances}, instances...)
}

func serveVerdict(t *testing.T, verdict *statusv1.Verdict, instances ...*statusv1.Instance) string {
	t.Helper()
	l, server := listen(t), grpc.NewServer()
	if instances != nil {
		statusv1.RegisterClusterServer(server, fakeProxy{instances: instances, verdict: verdict})
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	program := command.Program{Commands: []command.Command{status.Command()}, Settings: config.NewSet("holdfast")}
	err := program.Main(t.Context(), config.Source{Args: append([]string{"status"}, args...)}, &out, io.Discard)
	return out.String(), err
}

func leader() *statusv1.Instance {
	return &statusv1.Instance{
		Name: "n1", Role: statusv1.Role_ROLE_LEADER, MemberId: 0xab, Address: "n1:2380", Version: "1.0", Lag: new(uint64),
		Health: statusv1.Health_HEALTH_HEALTHY,
	}
}

func TestOutput(t *testing.T) {
	instances := []*statusv1.Instance{leader(), {
		Name: "a\x1b[2J\n\tb\u202e", Role: statusv1.Role_ROLE_WATCH_HUB, Health: statusv1.Health_HEALTH_DOWN, Reason: "x\ry",
	}}
	endpoint := serveVerdict(t, &statusv1.Verdict{Processes: instances, Findings: []*statusv1.Finding{
		{Severity: statusv1.Severity_SEVERITY_FAILED, Text: "down: a\n", NextStep: "Start a\t."},
		{Severity: statusv1.Severity_SEVERITY_WARNING, Text: "later"},
	}}, instances...)
	out, err := run(t, "--endpoints", "http://"+endpoint)
	require.EqualError(t, err, `down: a\n`)
	require.Equal(t, 1, failure.ExitCode(err))
	require.Equal(t, `failed: down: a\n
  next: Start a\t.
warning: later

NAME                 ROLE       ID  ADDRESS  VERSION  LAG  HEALTH
n1                   leader     ab  n1:2380  1.0      0    healthy
a\x1b[2J\n\tb\u202e  watch-hub  -   -        unknown  -    down (x\ry)
`, out)
	out, err = run(t, "--endpoints", endpoint, "-w", "json")
	require.Error(t, err)
	const rows = `[
		{"name": "n1", "role": "leader", "id": "ab", "address": "n1:2380", "version": "1.0", "lag": 0, "health": "healthy", "reason": ""},
		{"name": "a\u001b[2J\n\tb\u202e", "role": "watch-hub", "id": "", "address": "", "version": "unknown", "lag": null,
		 "health": "down", "reason": "x\ry"}
	]`
	require.JSONEq(t, `{"cluster_id": "c1", "instances": `+rows+`, "processes": `+rows+`, "findings": [
		{"severity": "failed", "text": "down: a\n", "next_step": "Start a\t."}, {"severity": "warning", "text": "later", "next_step": ""}
	]}`, out)
}

func TestEndpoints(t *testing.T) {
	silent, old := listen(t).Addr().String(), serve(t)
	hub, lease := &statusv1.Instance{Role: statusv1.Role_ROLE_WATCH_HUB}, &statusv1.Instance{Role: statusv1.Role_ROLE_LEASE_SERVICE}
	n2 := &statusv1.Instance{Name: "n2", Role: statusv1.Role_ROLE_FOLLOWER, Health: statusv1.Health_HEALTH_UNHEALTHY}
	cutOff := serveVerdict(t, &statusv1.Verdict{Processes: []*statusv1.Instance{n2}, Findings: []*statusv1.Finding{
		{Severity: statusv1.Severity_SEVERITY_FAILED, Text: "Writes and linearizable reads fail: there is no leader"},
	}}, n2, hub, lease)
	out, err := run(t, "--endpoints", strings.Join([]string{silent, old, cutOff, serve(t, leader(), hub, lease)}, ","))
	require.NoError(t, err)
	require.Contains(t, out, "leader")

	out, err = run(t, "--endpoints", old, "--endpoints", cutOff)
	require.EqualError(t, err, "Writes and linearizable reads fail: there is no leader")
	require.Contains(t, out, "n2")

	for _, endpoint := range []string{old, serveVerdict(t, nil, leader())} {
		_, err = run(t, "--endpoints", endpoint)
		require.ErrorContains(t, err, endpoint+": not the client port of a supported Holdfast release")
	}
	_, err = run(t, "--endpoints", silent, "--command-timeout", "50ms")
	require.EqualError(t, err, "cannot get the status: "+silent+": no response within --command-timeout")
}

func TestFlags(t *testing.T) {
	out, err := run(t, "--help")
	require.NoError(t, err)
	require.Contains(t, out, "127.0.0.1:2379")
	endpoint := serve(t, leader())
	for arg, want := range map[string]string{
		"-wyaml": "must be table or json", "extra": "takes no arguments", "--command-timeout=0": "must be positive", "--nothing": "unknown flag",
		"--can-stop=": "--can-stop is empty", "--wait=0": "must be positive",
	} {
		_, err := run(t, "--endpoints", endpoint, arg)
		require.ErrorContains(t, err, want)
	}
	_, err = run(t, "--endpoints=")
	require.ErrorContains(t, err, "--endpoints is empty")
}
