package chart

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

const (
	repository = "../../../.."
	imageTag   = "test" // as in the Makefile
	// patience limits each wait. It exceeds the deadline of the chart's resize Job.
	patience = 5 * time.Minute
	// cleanupTime is reserved before the test's deadline, at which it would exit and leave files behind.
	cleanupTime = time.Minute
)

// A controller that lost its leader election on a busy machine would restart.
const clusterConfig = `controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}`

// cluster is a Kubernetes cluster of one node.
type cluster struct {
	Client kubernetes.Interface
	node   *realnode.Node
	dns    *dnsRelay
	ctx    context.Context // ends at a signal, and before the test's deadline
	dir    string          // has the same path on the node
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	nodes := realnode.NewCluster(t)
	c := &cluster{ctx: interruptible(t), dir: nodes.Dir, node: nodes.AddNode(t)}
	c.dns = startDNSRelay(t, c.node)
	c.node.Init(t, realnode.Config{Cluster: clusterConfig, Kubelet: "clusterDNS: [" + c.node.IP + "]"})
	var images []string
	for name := range strings.FieldsSeq("holdfast proxy consensus-node watch-hub lease-service nats haproxy") {
		images = append(images, "holdfast/"+name+":"+imageTag)
	}
	c.node.LoadImages(t, images...)

	config, err := clientcmd.BuildConfigFromFlags("", c.node.Kubeconfig())
	must(t, err)
	config.Dial = c.node.DialContext
	config.QPS = -1 // unlimited
	c.Client, err = kubernetes.NewForConfig(config)
	must(t, err)
	c.everySecond(t, c.provisionVolumes)
	c.everySecond(t, c.keepLogs)
	return c
}

// everySecond repeats a task until the test ends, and logs its errors.
func (c *cluster) everySecond(t *testing.T, task func(context.Context) error) {
	t.Helper()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		wait.UntilWithContext(c.ctx, func(ctx context.Context) {
			if err := task(ctx); err != nil && ctx.Err() == nil {
				t.Log(err)
			}
		}, time.Second)
	})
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

// command runs a program on the node, in the test's working directory.
func (c *cluster) command(program string, args ...string) *exec.Cmd {
	dir, _ := os.Getwd() // env rejects an empty one
	return c.node.Command(c.ctx, "env", append([]string{"--chdir", dir, program}, args...)...)
}

// run runs a command that must succeed.
func (c *cluster) run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := c.command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", program, args, err, out)
	}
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
