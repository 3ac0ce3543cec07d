package compose

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// Bounds of what the engine is asked to do; a start of everything is the longest.
const (
	commandTimeout = 3 * time.Minute
	healthTimeout  = 90 * time.Second
	pollPause      = 200 * time.Millisecond
)

// scales is how many replicas of each service that scales there are.
type scales map[string]int

func usual() scales { return scales{"proxy": 3, "watch-hub": 2, "lease-service": 2} }

// engine is one Compose project.
type engine struct {
	root, project string
	compose       []string // the command
	path          string   // a directory that comes first in PATH, so that scripts use the same Compose
	ports         map[string]int
	env           []string      // further variables for the Compose files
	timeout       time.Duration // of one command
}

// newEngine picks a project's name and its ports on this host, which no other suite uses meanwhile.
func newEngine(t *testing.T) *engine {
	t.Helper()
	if !*composeFlag {
		t.Skip("needs the images that `make test-compose` builds")
	}
	root, err := framework.Root()
	require.NoError(t, err)
	plan, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	e := &engine{root: root, timeout: commandTimeout, project: fmt.Sprintf("holdfast-test-%d", os.Getpid()), ports: map[string]int{
		"HOLDFAST_CLIENT_PORT": plan["proxy1"].Client, "HOLDFAST_BALANCER_PORT": plan["proxy1"].Metrics,
		"HOLDFAST_CONSOLE_PORT": plan["proxy2"].Client, "HOLDFAST_JAEGER_PORT": plan["proxy2"].Metrics,
		"HOLDFAST_OTLP_GRPC_PORT": plan["hub1"].Peer, "HOLDFAST_OTLP_HTTP_PORT": plan["hub2"].Peer,
		"HOLDFAST_HTTP1_PORT": plan["lease1"].Peer,
	}}
	e.compose = []string{filepath.Join(cmp.Or(*programFlag, filepath.Join(root, "bin")), "docker-compose")}
	e.path = t.TempDir()
	require.NoError(t, os.Symlink(e.compose[0], filepath.Join(e.path, "docker-compose")))
	return e
}

func (e *engine) address(port string) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(e.ports[port]))
}

// run runs a command in the repository's folder and gives what it said.
func (e *engine) run(ctx context.Context, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = e.root
	cmd.Env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+e.project, "PATH="+e.path+":"+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, e.env...)
	for name, port := range e.ports {
		cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", name, port))
	}
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, errs.String())
	}
	return strings.TrimSpace(out.String()), nil
}

func (e *engine) must(t *testing.T, command ...string) string {
	t.Helper()
	out, err := e.run(t.Context(), command...)
	require.NoError(t, err)
	return out
}

// up starts everything that does not run, in as many replicas, and removes what is too many.
func (e *engine) up(t *testing.T, replicas scales) {
	t.Helper()
	command := append(append([]string{}, e.compose...), "up", "--detach", "--no-recreate", "--no-build")
	for service, n := range replicas {
		command = append(command, "--scale", fmt.Sprintf("%s=%d", service, n))
	}
	if !*jaegerFlag {
		command = append(command, "haproxy", "nats") // and what these depend on
	}
	e.must(t, command...)
}

// down removes all that the project made, whatever became of the test. A failed test says what the services said.
func (e *engine) down(t *testing.T) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context())
	if t.Failed() {
		out, err := e.run(ctx, append(append([]string{}, e.compose...), "logs", "--no-color", "--tail", "40")...)
		t.Log(out, err)
	}
	down := []string{"--profile", "*", "down", "--volumes", "--remove-orphans", "--timeout", "0"}
	_, err := e.run(ctx, slices.Concat(e.compose, down)...)
	require.NoError(t, err)
	left, err := e.run(ctx, "docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+e.project)
	require.NoError(t, err)
	require.Empty(t, left, "containers are left")
}

// containers are the ids of a service's containers, running or not.
func (e *engine) containers(t *testing.T, service string) []string {
	t.Helper()
	return strings.Fields(e.must(t, "docker", "ps", "--all", "--quiet", "--no-trunc",
		"--filter", "label=com.docker.compose.project="+e.project, "--filter", "label=com.docker.compose.service="+service))
}

// ip returns the container's address in the Compose network.
func (e *engine) ip(t *testing.T, container string) string {
	t.Helper()
	return e.must(t, "docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
}

// healthy waits until the container's own check says so.
func (e *engine) healthy(t *testing.T, container string) {
	t.Helper()
	deadline := time.Now().Add(healthTimeout)
	for {
		state := e.must(t, "docker", "inspect", "--format", "{{.State.Health.Status}}", container)
		if state == "healthy" {
			return
		}
		require.True(t, time.Now().Before(deadline), "%s is %s after %v", container, state, healthTimeout)
		time.Sleep(pollPause)
	}
}

// recovered waits until the container's health check passes. After a restart Docker waits a whole
// interval before its first check, so this runs the same command at once.
func (e *engine) recovered(t *testing.T, container string) {
	t.Helper()
	check := strings.Fields(e.must(t, "docker", "inspect", "--format", `{{join (slice .Config.Healthcheck.Test 1) " "}}`, container))
	deadline := time.Now().Add(healthTimeout)
	for e.must(t, "docker", "inspect", "--format", "{{.State.Health.Status}}", container) != "healthy" {
		_, err := e.run(t.Context(), append([]string{"docker", "exec", container}, check...)...)
		if err == nil {
			return
		}
		require.True(t, time.Now().Before(deadline), "%s is not healthy after %v: %v", container, healthTimeout, err)
		time.Sleep(pollPause)
	}
}

// kill ends the container's process at once; what is given back starts it again.
func (e *engine) kill(t *testing.T, _, container string) (heal func()) {
	t.Helper()
	e.must(t, "docker", "kill", container)
	return func() { e.must(t, "docker", "start", container) }
}

// cut takes the container off the network; what is given back joins it again, under the service's name.
func (e *engine) cut(t *testing.T, service, container string) (heal func()) {
	t.Helper()
	network := e.project + "_holdfast"
	e.must(t, "docker", "network", "disconnect", network, container)
	return func() { e.must(t, "docker", "network", "connect", "--alias", service, network, container) }
}
