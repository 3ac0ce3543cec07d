package chart

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfastdb/holdfast/tests/clientgo/internal/controlplane"
	"github.com/holdfastdb/holdfast/tests/clientgo/internal/node"
)

const (
	repository = "../../.."
	imageTag   = "test" // as in the Makefile
	// patience limits each wait. It exceeds the deadline of the chart's resize Job.
	patience = 5 * time.Minute
	// cleanupTime is reserved before the test's deadline, at which it would exit and leave containers behind.
	cleanupTime = time.Minute
)

// cluster is a Kubernetes cluster of one stand-in node.
type cluster struct {
	*controlplane.ControlPlane
	node          *node.Node
	ctx           context.Context // ends at a signal, and before the test's deadline
	programs, dir string
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{ctx: interruptible(t), dir: workDir(t)}
	var err error
	c.programs, err = filepath.Abs(repository + "/bin")
	must(t, err)
	c.ControlPlane, err = controlplane.Start(c.ctx, c.programs, c.dir, controlplane.Options{})
	must(t, err)
	t.Cleanup(c.Close)

	log, err := os.Create(filepath.Join(c.dir, "node.log"))
	must(t, err)
	t.Cleanup(func() { log.Close() })
	c.node, err = node.Start(c.ctx, node.Config{Client: c.Client, Dir: c.dir, Log: slog.New(slog.NewTextHandler(log, nil))})
	must(t, err)
	t.Cleanup(func() { must(t, c.node.Close(c.ctx)) })
	return c
}

func interruptible(t *testing.T) context.Context {
	t.Helper()
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	if deadline, ok := t.Deadline(); ok {
		ctx, stop = context.WithDeadline(ctx, deadline.Add(-cleanupTime))
		t.Cleanup(stop)
	}
	return ctx
}

// workDir returns a directory that is kept if the test fails.
func workDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "holdfast-chart-")
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the logs are in", dir)
		} else {
			must(t, os.RemoveAll(dir))
		}
	})
	return dir
}

// command runs a program in bin/ without the user's environment, so that it cannot find another cluster.
func (c *cluster) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.ctx, filepath.Join(c.programs, program), args...)
	cmd.Env = []string{"HOME=" + c.dir, "KUBECONFIG=" + c.Kubeconfig}
	return cmd
}

// await repeats a check until it succeeds.
func (c *cluster) await(t *testing.T, check func(context.Context) error) {
	t.Helper()
	var last error
	if wait.PollUntilContextTimeout(c.ctx, 500*time.Millisecond, patience, true, func(ctx context.Context) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		last = check(ctx)
		return last == nil, nil
	}) != nil {
		t.Fatal("gave up waiting:", last)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
