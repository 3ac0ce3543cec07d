package framework

import (
	"context"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// The timeouts are generous because a two-core machine runs several packages at once under the race
// detector.
const (
	startTimeout = 90 * time.Second
	stopGrace    = 10 * time.Second
)

// Options configures a system under test.
type Options struct {
	// OTLPEndpoint is the host:port of a trace receiver, or empty for none. It is not passed to
	// etcd.
	OTLPEndpoint string
	// Args are flags added to every process that serves clients: standalone, proxy or etcd.
	Args []string
	// Extra are flags added to one process, by name.
	Extra map[string][]string
	// Without names processes of the split system that are not started.
	Without []string
	// Before, if set, is called for each process before any of them starts. It may create the data
	// directory named in flags.
	Before func(tb testing.TB, name string, flags []string)
	// Via returns the port of a relay on 127.0.0.1 through which other processes reach the named
	// process, which listens on port. If Via is nil, they connect directly.
	Via func(tb testing.TB, name string, port int) int
	// Data is the parent of the processes' data directories. The default is a temporary directory.
	Data string
	// Build, if set, selects the programs to start instead of the current ones; see Cluster.UseBuild.
	Build func(tb testing.TB, name string) string
	// TLS turns on mutual TLS on every port but those for metrics; see Cluster.TLSConfig.
	TLS bool
	// Credentials, if set, turns on TLS with the certificates of another cluster instead of new ones.
	Credentials *runner.Credentials
	// WithoutSecret starts the split system without --cluster-secret-file. So do TLS and Build, unless
	// WithSecret is set.
	WithoutSecret, WithSecret bool
}

// prepare applies Build, and calls Before for each process.
func (o Options) prepare(tb testing.TB, layout runner.Layout) {
	tb.Helper()
	if o.Build != nil {
		useBuild(tb, layout, o.Build)
	}
	for _, tier := range layout.Tiers {
		for i := range tier {
			if o.Build == nil {
				tier[i].Env = append(tier[i].Env, QuickStart(tier[i].Path)...)
			}
			if o.Before != nil {
				o.Before(tb, tier[i].Name, tier[i].Args)
			}
		}
	}
}

// QuickStart returns the variables that spare a real member the wait before a bootstrap. It returns none for other
// programs, and in simulated time, where the wait costs nothing.
func QuickStart(program string) []string {
	if name := filepath.Base(program); world.Current() != nil || name != standaloneProgram && name != "consensus-node" {
		return nil
	}
	return []string{"HOLDFAST_LISTEN_BEFORE_BOOTSTRAP=false"}
}

// Runtime is one way to run a system that serves etcd's API.
type Runtime struct {
	Name string
	// Oracle is true for etcd itself.
	Oracle bool
	// Start starts the system and waits until it is ready. The system stops when the test ends.
	Start func(tb testing.TB, options Options) *Cluster
}

// Runtimes returns all runtimes.
func Runtimes() []Runtime {
	return []Runtime{
		{Name: "etcd", Oracle: true, Start: Etcd},
		{Name: "standalone", Start: Standalone},
		{Name: "standalone-cluster", Start: StandaloneCluster},
		{Name: "split", Start: Split},
	}
}

func (o Options) data(tb testing.TB) string {
	tb.Helper()
	if o.Data != "" {
		return o.Data
	}
	return tb.TempDir()
}

func (o Options) via(tb testing.TB, name string, port int) int {
	tb.Helper()
	if o.Via == nil {
		return port
	}
	return o.Via(tb, name, port)
}

// Cluster is a running system. It is safe for concurrent use.
type Cluster struct {
	// Name is the runtime's name.
	Name string
	// Data is the parent of the processes' data directories.
	Data string
	// Ports are the ports of its processes, by name.
	Ports runner.PortPlan
	// Credentials are the certificates of a cluster with Options.TLS, and nil otherwise.
	Credentials *runner.Credentials
	run         *runner.Runner
	out         *output
	layout      runner.Layout
	// saysReady is true if readiness requires the ready line, not just a response from /health.
	saysReady bool
	// via is Options.Via, kept for members that are added later.
	via   func(tb testing.TB, name string, port int) int
	mu    sync.Mutex
	lives map[string]int
	// reached holds the peer port at which other processes reach each member. It may differ from
	// the port that the member listens on.
	reached map[string]int
}

// start runs the layout until the test ends.
func start(tb testing.TB, c *Cluster) *Cluster {
	tb.Helper()
	c.out, c.lives = newOutput(tb, c.Name), map[string]int{}
	c.run = runner.New(c.layout, runner.Options{Output: c.out, Grace: stopGrace, Launcher: launch.Launcher()})
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	if err := c.run.Start(ctx); err != nil {
		tb.Fatalf("%s does not start: %v", c.Name, err)
	}
	tb.Cleanup(func() { c.Stop(tb) })
	for _, name := range c.Processes() {
		c.waitReady(ctx, tb, name)
	}
	return c
}

// begins discards unconsumed ready lines before a process starts. An earlier run that was launched
// and killed may have printed one.
func (c *Cluster) begins(name string) {
	said := c.out.saidReady(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lives[name] = said
}

// waitReady waits for the ready line of the process's latest run, if the runtime prints one.
func (c *Cluster) waitReady(ctx context.Context, tb testing.TB, name string) {
	tb.Helper()
	c.mu.Lock()
	c.lives[name]++
	count := c.lives[name]
	c.mu.Unlock()
	if !c.saysReady {
		return
	}
	if err := c.out.waitReady(ctx, name, count); err != nil {
		tb.Fatal(err)
	}
}

// Stop stops all processes with SIGTERM and fails the test if one has to be killed. It is
// idempotent.
func (c *Cluster) Stop(tb testing.TB) {
	tb.Helper()
	if err := c.run.Stop(context.WithoutCancel(tb.Context())); err != nil {
		tb.Errorf("%s: %v", c.Name, err)
	}
}

// Endpoints returns the client URLs.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.layout.Clients) }

// Processes returns the names of all processes in start order.
func (c *Cluster) Processes() []string {
	var names []string
	for _, p := range c.run.Processes() {
		names = append(names, p.Name)
	}
	return names
}

// Running returns the names of the running processes.
func (c *Cluster) Running() []string {
	var names []string
	for _, p := range c.run.Processes() {
		if p.Running {
			names = append(names, p.Name)
		}
	}
	return names
}

// Kill sends a signal to the process. For SIGKILL, it also waits for the process to exit.
func (c *Cluster) Kill(tb testing.TB, name string, signal os.Signal) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), stopGrace)
	defer cancel()
	if err := c.run.Kill(ctx, name, signal); err != nil {
		tb.Fatalf("kill %s: %v", name, err)
	}
}

// Signal is like Kill, but it does not wait, and does nothing if the process has exited.
func (c *Cluster) Signal(name string, signal os.Signal) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = c.run.Kill(ended, name, signal)
}

// Wait waits for the process to exit.
func (c *Cluster) Wait(tb testing.TB, name string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), stopGrace)
	defer cancel()
	if err := c.run.Wait(ctx, name); err != nil {
		tb.Fatal(err)
	}
}

// Start restarts an exited process with the same arguments and data, and waits until it is ready.
func (c *Cluster) Start(tb testing.TB, name string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	c.begins(name)
	if _, err := c.run.StartAgain(ctx, name); err != nil {
		tb.Fatalf("start %s again: %v", name, err)
	}
	c.waitReady(ctx, tb, name)
}

// Launch restarts an exited process without waiting. Follow it with AwaitReady or Kill.
func (c *Cluster) Launch(tb testing.TB, name string) {
	tb.Helper()
	ended, cancel := context.WithCancel(tb.Context())
	cancel()
	c.begins(name)
	if pid, err := c.run.StartAgain(ended, name); pid == 0 {
		tb.Fatalf("start %s again: %v", name, err)
	}
}

// AwaitReady waits for the ready line of a launched process. It applies only to processes that
// print one.
func (c *Cluster) AwaitReady(tb testing.TB, name string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	c.waitReady(ctx, tb, name)
}

// PID returns the process ID of the process's latest run.
func (c *Cluster) PID(tb testing.TB, name string) int {
	tb.Helper()
	for _, p := range c.run.Processes() {
		if p.Name == name {
			return p.PID
		}
	}
	tb.Fatalf("no process %s", name)
	return 0
}

// StartAll restarts exited processes concurrently and waits until all are ready. Use it when a
// majority of the nodes is down, because they wait for each other.
func (c *Cluster) StartAll(tb testing.TB, names ...string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	var all errgroup.Group
	for _, name := range names {
		c.begins(name)
		all.Go(func() error {
			_, err := c.run.StartAgain(ctx, name)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		tb.Fatalf("start %v again: %v", names, err)
	}
	for _, name := range names {
		c.waitReady(ctx, tb, name)
	}
}

// Output returns the output of all processes so far.
func (c *Cluster) Output(tb testing.TB) string {
	tb.Helper()
	return c.out.text(tb)
}

// HostPort returns the host:port of a URL returned by this package.
func HostPort(tb testing.TB, endpoint string) string {
	tb.Helper()
	u, err := url.Parse(endpoint)
	if err != nil {
		tb.Fatal(err)
	}
	return u.Host
}

// without returns the layout without the named processes.
func without(layout runner.Layout, names []string) runner.Layout {
	if len(names) == 0 {
		return layout
	}
	tiers := make([][]runner.Process, 0, len(layout.Tiers))
	for _, tier := range layout.Tiers {
		tiers = append(tiers, slices.DeleteFunc(slices.Clone(tier), func(p runner.Process) bool {
			return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, p.Name) })
		}))
	}
	layout.Tiers = tiers
	return layout
}

// Exits reruns an exited process with extra flags, waits for it to exit, and returns its exit code
// and stderr.
func (c *Cluster) Exits(tb testing.TB, name string, extra ...string) (code int, stderr string) {
	tb.Helper()
	for _, tier := range c.layout.Tiers {
		for _, p := range tier {
			if p.Name == name {
				return exits(tb, p, extra)
			}
		}
	}
	tb.Fatalf("%s has no process %s", c.Name, name)
	return 0, ""
}

func exits(tb testing.TB, p runner.Process, extra []string) (code int, stderr string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	cmd := exec.Command(p.Path, append(slices.Clone(p.Args), extra...)...)
	cmd.Env = append(os.Environ(), p.Env...)
	var errs strings.Builder
	cmd.Stderr = &errs
	err := launch.Run(ctx, cmd)
	if _, notStarted := errors.AsType[*os.PathError](err); notStarted || err != nil && ctx.Err() != nil {
		tb.Fatalf("%s does not end by itself: %v\n%s", p.Name, err, errs.String())
	}
	return launch.ExitCode(err), errs.String()
}
