package realnode

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	home = "/var/root"
	// stepTimeout limits each script and wait. It exceeds the kubelet's longest delay before it restarts a container.
	stepTimeout = 7 * time.Minute
)

// Node is one machine of a cluster. Its commands may run concurrently, but not during Kill or Restart.
type Node struct {
	Name string
	IP   string

	number  int
	cluster *Cluster
	machine *namespaces // nil while the node is down
}

func (n *Node) boot(t *testing.T) {
	t.Helper()
	var err error
	n.machine, err = startNamespaces(n.Path("/opt/bin/machine"), n.Path("/"), n.cluster.programs)
	must(t, err)
	n.connect(t)
	n.Run(t, "systemctl start containerd")
	n.Await(t, "ctr version")
}

// Kill disconnects the node, so that its peers get no notice, and kills all its processes. Its files remain.
func (n *Node) Kill(t *testing.T) {
	t.Helper()
	if n.machine == nil {
		return
	}
	if _, err := n.Try(context.WithoutCancel(t.Context()), "ip link delete eth0"); err != nil {
		t.Error(err)
	}
	if err := n.machine.close(); err != nil {
		t.Error(err)
	}
	n.machine = nil
}

// Restart boots a node of the cluster again after Kill.
func (n *Node) Restart(t *testing.T) {
	t.Helper()
	n.boot(t)
	n.startServices(t)
}

// Path returns the host's path of a file in the node's /etc, /var or /opt.
func (n *Node) Path(path string) string { return filepath.Join(n.cluster.Dir, n.Name, path) }

// Command returns a command that runs in root's home on the node. The programs of bin/ are on its PATH.
func (n *Node) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return n.machine.command(ctx, append([]string{"session", program}, args...)...)
}

// Try runs a Bash script on the node up to its first failing command, and returns its trimmed standard output.
func (n *Node) Try(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	stdout, err := output(n.Command(ctx, "bash", "-euo", "pipefail", "-c", script))
	if err != nil {
		return stdout, fmt.Errorf("%s: %s: %w", n.Name, script, err)
	}
	return stdout, nil
}

// Run is like Try, but an error ends the test.
func (n *Node) Run(t *testing.T, script string) string {
	t.Helper()
	stdout, err := n.Try(t.Context(), script)
	must(t, err)
	return stdout
}

// Await is like Run, but repeats the script until it succeeds.
func (n *Node) Await(t *testing.T, script string) string {
	t.Helper()
	deadline := time.Now().Add(stepTimeout)
	for {
		stdout, err := n.Try(t.Context(), script)
		if err == nil {
			return stdout
		}
		if time.Now().After(deadline) {
			t.Fatal("gave up waiting:", err)
		}
		time.Sleep(2 * time.Second)
	}
}

// output runs a command and returns its trimmed standard output. The error has everything that it printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s%s", err, stdout, &stderr)
	}
	return strings.TrimSpace(string(stdout)), err
}
