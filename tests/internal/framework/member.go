package framework

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// Reserve allocates ports for a future member and returns its peer URL. Add the member to the
// cluster with that URL, then call Join.
func (c *Cluster) Reserve(tb testing.TB, name string) (peerURL string) {
	tb.Helper()
	lent := freePorts(tb)["n1"]
	ports := runner.Ports{Peer: lent.Peer, Admin: lent.Admin, Metrics: lent.Metrics}
	if strings.HasPrefix(name, "proxy") {
		ports.Client = lent.Admin
	}
	if c.Name != "split" { // a standalone member uses the node's admin port for clients
		ports = runner.Ports{Peer: lent.Peer, Client: lent.Admin}
	}
	via := c.via(tb, name, ports.Peer)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Ports[name], c.reached[name] = ports, via
	return c.url(via)
}

// ClientURL returns the client URL of a standalone member, etcd or proxy.
func (c *Cluster) ClientURL(name string) string { return c.url(c.ports(name).Client) }

// PeerURL returns the URL at which other processes reach the named process.
func (c *Cluster) PeerURL(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.url(c.reached[name])
}

// AdminURL returns the admin URL of a node in the split system.
func (c *Cluster) AdminURL(name string) string { return c.url(c.ports(name).Admin) }

func (c *Cluster) url(port int) string { return urlOf(c.Credentials, port) }

func (c *Cluster) ports(name string) runner.Ports {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Ports[name]
}

// Join starts a reserved and added member with an empty data directory and flags derived from the
// member list, and waits until it is ready.
func (c *Cluster) Join(tb testing.TB, name string, members []*pb.Member, args ...string) {
	tb.Helper()
	c.StartNew(tb, name, append(c.joining(name, members), args...)...)
}

// LaunchJoin is like Join but does not wait; use AwaitReady. The member is either newly reserved,
// or was removed, has exited and is rejoining, in which case its data directory is emptied.
func (c *Cluster) LaunchJoin(tb testing.TB, name string, members []*pb.Member) {
	tb.Helper()
	flags := c.joining(name, members)
	if slices.Contains(c.Processes(), name) {
		c.wipe(tb, name)
		c.run.Replace(name, func(p *runner.Process) { p.Args = replaceFlags(p.Args, flags) })
		c.Launch(tb, name)
		return
	}
	c.LaunchNew(tb, name, flags...)
}

// LaunchNew is like StartNew but does not wait.
func (c *Cluster) LaunchNew(tb testing.TB, name string, args ...string) {
	tb.Helper()
	process, tier := c.like(tb, name, args)
	ended, cancel := context.WithCancel(tb.Context())
	cancel()
	if err := c.run.Add(ended, tier, process); c.PID(tb, name) == 0 {
		tb.Fatalf("%s does not start: %v", name, err)
	}
}

// wipe empties a member's data directory. It keeps the directory, which may be a mount point.
func (c *Cluster) wipe(tb testing.TB, name string) {
	tb.Helper()
	dir := filepath.Join(c.Data, name)
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	if err != nil {
		tb.Fatal(err)
	}
}

// joining returns the flags with which a member joins the listed members.
func (c *Cluster) joining(name string, members []*pb.Member) []string {
	var cluster []string
	for _, m := range members {
		called := m.GetName()
		if slices.Contains(m.GetPeerURLs(), c.PeerURL(name)) {
			called = name
		}
		for _, url := range m.GetPeerURLs() {
			cluster = append(cluster, called+"="+url)
		}
	}
	return []string{"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "existing"}
}

// StartNew starts a reserved process and waits until it is ready. The process is configured like
// the first member, except for its name, ports, data directory and the given flags. In the split system,
// a name such as hub3, lease3 or proxy3 starts another instance of that service.
func (c *Cluster) StartNew(tb testing.TB, name string, args ...string) {
	tb.Helper()
	process, tier := c.like(tb, name, args)
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	if err := c.run.Add(ctx, tier, process); err != nil {
		tb.Fatalf("%s does not start: %v", name, err)
	}
	c.waitReady(ctx, tb, name)
}

// like returns a process modeled on the first of its kind, and its tier.
func (c *Cluster) like(tb testing.TB, name string, args []string) (runner.Process, int) {
	tb.Helper()
	first, tier := runner.Process{}, 0
	for i, processes := range c.layout.Tiers {
		for _, p := range processes {
			if !slices.Contains(p.Args, "--data-dir") && p.Name == strings.TrimRight(name, "0123456789")+"1" {
				return c.likeService(p, name, args), i
			}
			if p.Name == "s1" || p.Name == "n1" {
				first, tier = p, i
			}
		}
	}
	dir := filepath.Join(c.Data, name)
	ready := c.ClientURL(name) + "/health"
	own := []string{
		"--name", name, "--data-dir", dir,
		"--listen-peer-urls", c.url(c.ports(name).Peer), "--initial-advertise-peer-urls", c.PeerURL(name),
	}
	if ports := c.ports(name); ports.Metrics != 0 {
		ready = localURL(ports.Metrics) + "/health"
		own = append(own, "--listen-admin-urls", c.AdminURL(name), "--listen-metrics-urls", localURL(ports.Metrics))
	} else {
		own = append(own, "--listen-client-urls", c.ClientURL(name), "--advertise-client-urls", c.ClientURL(name))
	}
	return runner.Process{
		Name: name, Path: first.Path, Env: first.Env, Dir: dir, Ready: ready, ReadyTLS: first.ReadyTLS,
		Args: replaceFlags(first.Args, append(own, args...)),
	}, tier
}

// likeService returns another instance of a proxy, watch-hub or lease-service.
func (c *Cluster) likeService(first runner.Process, name string, args []string) runner.Process {
	ports := c.ports(name)
	own := []string{"--listen-peer-urls", c.url(ports.Peer), "--advertise-peer-urls", c.PeerURL(name)}
	if ports.Client != 0 {
		own = []string{"--listen-client-urls", c.ClientURL(name)}
	}
	own = append(own, "--name", name, "--listen-metrics-urls", localURL(ports.Metrics))
	return runner.Process{
		Name: name, Path: first.Path, Env: first.Env, Dir: filepath.Join(c.Data, name),
		Ready: localURL(ports.Metrics) + "/health", Args: replaceFlags(first.Args, append(own, args...)),
	}
}

// replaceFlags returns args with the flags in with applied. A "--flag value" pair replaces the
// existing value or is appended; "--flag=value" is always appended.
func replaceFlags(args, with []string) []string {
	out := slices.Clone(args)
	for i := 0; i < len(with); i++ {
		if strings.Contains(with[i], "=") && strings.HasPrefix(with[i], "--") {
			out = append(out, with[i])
			continue
		}
		at := slices.Index(out, with[i])
		if at < 0 {
			out = append(out, with[i], with[i+1])
		} else {
			out[at+1] = with[i+1]
		}
		i++
	}
	return out
}

// Restart restarts an exited process with its data and waits until it is ready. The given flags
// override its arguments for this and later runs.
func (c *Cluster) Restart(tb testing.TB, name string, args ...string) {
	tb.Helper()
	c.run.Replace(name, func(p *runner.Process) { p.Args = replaceFlags(p.Args, args) })
	c.Start(tb, name)
}

// Redefine changes the definition of a process from its next start on.
func (c *Cluster) Redefine(name string, change func(*runner.Process)) { c.run.Replace(name, change) }

// ExitCode waits for a process to exit and returns its exit code. It fails the test if a signal
// terminated the process.
func (c *Cluster) ExitCode(tb testing.TB, name string) int {
	tb.Helper()
	const exitTimeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(tb.Context(), exitTimeout)
	defer cancel()
	if err := c.run.Wait(ctx, name); err != nil {
		tb.Fatal(err)
	}
	code, ok := c.run.ExitCode(name)
	if !ok {
		tb.Fatalf("%s was ended by a signal", name)
	}
	return code
}

// ExitCodeOf restarts an exited process that is expected to fail and returns its exit code.
func (c *Cluster) ExitCodeOf(tb testing.TB, name string) int {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	if _, err := c.run.StartAgain(ctx, name); err == nil {
		tb.Logf("%s was ready for a moment", name)
	}
	return c.ExitCode(tb, name)
}

// EtcdCluster starts three etcd members, named s1, s2 and s3.
func EtcdCluster(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	return members(tb, "etcd-cluster", "etcd", 3, etcdArgs(options), options)
}
