package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/deploy/embed"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/timing"
)

// startTimeout allows for a machine that starts many clusters at once.
const startTimeout = 60 * timing.T

// A new cluster elects its first leader after one election timeout, so several members get a short one.
// Other timeouts do not shrink with it; see timing.T.
const heartbeatMs, electionMs = "25", "250"

type member struct {
	name                  string
	client, console, peer int
}

// cluster is the members of one run. It has either an embedded member or a runner.
type cluster struct {
	dir     string
	out     io.Writer
	guard   *guard
	ports   ports
	members []member

	embedded *embed.Server
	runner   *runner.Runner
	starting sync.Mutex // keeps one `dev start` from wiping a member that another has started
}

// plan chooses the members' names and ports.
func (c *cluster) plan(ctx context.Context, o *options) error {
	c.ports.ip = loopback
	if o.listenAll {
		c.ports.ip = "0.0.0.0"
	}
	if len(o.command) == 0 && !c.ports.claimDefaults(ctx, clientPortDefault) {
		fmt.Fprintf(c.out, "holdfast: port %d is in use, so this cluster has other ports\n", clientPortDefault)
	}
	for i := range o.members {
		client, clientErr := c.ports.take(ctx, clientPortDefault+i*portStep)
		console, consoleErr := c.ports.take(ctx, consolePortDefault+i*portStep)
		peer, peerErr := c.ports.take(ctx, 0)
		if err := errors.Join(clientErr, consoleErr, peerErr); err != nil {
			return err
		}
		c.members = append(c.members, member{fmt.Sprint("m", i+1), client, console, peer})
	}
	return nil
}

// list returns one text for each member, separated by commas.
func (c *cluster) list(of func(member) string) string {
	var texts []string
	for _, m := range c.members {
		texts = append(texts, of(m))
	}
	return strings.Join(texts, ",")
}

func (c *cluster) endpoints() string {
	return c.list(func(m member) string { return httpURL(loopback, m.client) })
}

func (c *cluster) dataDir(name string) string { return filepath.Join(c.dir, name) }

// nodeFlags returns the flags of a member's consensus node.
func (c *cluster) nodeFlags(m member) []string {
	return []string{
		"--name=" + m.name,
		"--data-dir=" + c.dataDir(m.name),
		"--advertise-client-urls=" + httpURL(loopback, m.client),
		"--listen-peer-urls=" + httpURL(loopback, m.peer),
		"--initial-advertise-peer-urls=" + httpURL(loopback, m.peer),
		"--initial-cluster=" + c.list(func(m member) string { return m.name + "=" + httpURL(loopback, m.peer) }),
		"--initial-cluster-token=" + filepath.Base(c.dir),
		"--unsafe-no-fsync",
	}
}

func (c *cluster) flags(m member) []string {
	return append(c.nodeFlags(m), "--listen-client-urls="+httpURL(c.ports.ip, m.client),
		"--listen-console-urls="+httpURL(c.ports.ip, m.console), "--console-writes")
}

// start returns once every member serves clients. The caller must call stop, also after an error.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timing.Model{}.Of(startTimeout))
	defer cancel()
	if len(c.members) > 1 {
		return c.startProcesses(ctx)
	}
	m := c.members[0]
	log, err := c.openLog(m.name) // it stays open until the process exits
	if err != nil {
		return err
	}
	c.embedded, err = embed.Start(ctx, embed.Config{
		DataDir: c.dataDir(m.name), Flags: c.flags(m), Log: log,
		ClientURL: httpURL(loopback, m.client), PeerURL: httpURL(loopback, m.peer),
	})
	return err
}

func (c *cluster) openLog(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(c.dir, name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

func (c *cluster) startProcesses(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	var tier []runner.Process
	for _, m := range c.members {
		if err := bootstrap(c.nodeFlags(m)); err != nil { //nolint:contextcheck // it waits only for the disk
			return fmt.Errorf("create the data of %s: %w", m.name, err)
		}
		url := httpURL(loopback, m.client)
		tier = append(tier, runner.Process{
			Name: m.name, Path: self, Metrics: url + "/metrics", Ready: url + "/readyz",
			Args: append(c.flags(m), "--auto-membership", "--log-outputs=stdout",
				"--heartbeat-interval="+heartbeatMs, "--election-timeout="+electionMs),
		})
	}
	hint := fmt.Sprintf("to start it again: %s dev start %%s --endpoints %s",
		program(), address(loopback, c.members[0].client))
	c.runner = runner.New(runner.Layout{Tiers: [][]runner.Process{tier}}, runner.Options{
		Output: c.out, Launcher: launcher{c}, Hint: hint,
	})
	if err := c.serveControl(context.WithoutCancel(ctx)); err != nil {
		fmt.Fprintf(c.out, "holdfast: `dev kill` and `dev start` will not work; try a shorter TMPDIR: %v\n", err)
	}
	return c.runner.Start(ctx)
}

// bootstrap creates a member's data directory. With --auto-membership, a process that starts on an
// empty one would first listen for an older cluster for 1.5 s.
func bootstrap(flags []string) error {
	cfg, set := consensus.NewConfig(), config.NewSet("holdfast")
	cfg.DeclareMember(set)
	if _, err := set.Parse(config.Source{Args: flags}); err != nil {
		return err
	}
	if err := cfg.Finish(); err != nil {
		return err
	}
	node, err := consensus.Open(cfg, consensus.Dependencies{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	return node.Close()
}

// launcher starts a member without the user's settings, and with its log in a file. Standard error
// has only the reason for an exit, and goes to the user.
type launcher struct{ *cluster }

func (l launcher) Launch(cmd *exec.Cmd) (runner.Child, error) {
	log, err := l.openLog(strings.TrimPrefix(cmd.Args[1], "--name="))
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	cmd.Stdout = log
	cmd.Env = slices.DeleteFunc(cmd.Env, func(variable string) bool {
		return isSetting(variable) || strings.HasPrefix(variable, "NOTIFY_SOCKET=")
	})
	cmd.ExtraFiles = []*os.File{l.guard.socket} // the guard deletes the data only when all holders have exited
	return runner.System{}.Launch(cmd)
}

// wait returns nil after a signal, or the error of an embedded member that has stopped.
func (c *cluster) wait(signals <-chan os.Signal) error {
	var stopped <-chan struct{}
	if c.embedded != nil {
		stopped = c.embedded.Done()
	}
	select {
	case <-signals:
		return nil
	case <-stopped:
		return c.embedded.Close()
	}
}

// stop ends the members. Their data is about to be deleted, so processes get no time to shut down.
func (c *cluster) stop(ctx context.Context) {
	if c.embedded != nil {
		_ = c.embedded.Close()
	}
	if c.runner != nil {
		_ = c.runner.Stop(expired(ctx))
	}
}

// expired returns a context that is done, with which the runner does not wait.
func expired(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}
