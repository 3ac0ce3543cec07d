package dev

import (
	"cmp"
	"context"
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
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
)

// startTimeout allows for a machine that starts many clusters at once.
const startTimeout = 60 * timing.T

// A new cluster elects its first leader after one election timeout, so several members get a short one.
// Other timeouts do not shrink with it; see timing.T.
const heartbeatMs, electionMs = "25", "250"

// member has the name and the ports of a member.
type member struct {
	Name                  string
	Client, Console, Peer int
}

type members []member

// list returns one text for each member, separated by commas.
func (all members) list(of func(member) string) string {
	var texts []string
	for _, m := range all {
		texts = append(texts, of(m))
	}
	return strings.Join(texts, ",")
}

func (all members) endpoints() string {
	return all.list(func(m member) string { return httpURL(loopback, m.Client) })
}

func (all members) consoles() string {
	return all.list(func(m member) string { return httpURL(loopback, m.Console) })
}

// cluster is the members of one run, inside the guard. It has either an embedded member or a runner.
type cluster struct {
	order
	out      io.Writer
	ports    ports
	members  members
	logs     map[string]*os.File // they stay open until the process exits
	warnings warnings
	// defaultHost returns the address of the default route.
	defaultHost func() (string, error)

	embedded *embed.Server
	runner   *runner.Runner
	starting sync.Mutex // keeps one `dev start` from wiping a member that another has started
}

// run starts the members, calls ready, and returns when ctx is done or an embedded member has stopped.
// Members do not shut down gracefully, which could create files while the command's caller deletes TMPDIR. An
// embedded one ends with the process.
func (c *cluster) run(ctx context.Context, ready func() error) error {
	if err := c.plan(ctx); err != nil {
		return err
	}
	defer func() {
		c.warnings.showAll(false)
		if c.runner != nil {
			_ = c.runner.Stop(expired(ctx))
		}
	}()
	if err := c.start(ctx); err != nil {
		return err
	}
	var stopped <-chan struct{}
	if c.embedded != nil {
		stopped = c.embedded.Done()
	} else {
		defer c.serveControl(ctx)()
	}
	c.warnings.showAll(c.ForCommand)
	if ready() != nil {
		return nil // the dev process has been killed
	}
	select {
	case <-ctx.Done():
		return nil
	case <-stopped:
		return c.embedded.Close()
	}
}

// plan chooses the members' names and ports, and opens their logs.
func (c *cluster) plan(ctx context.Context) error {
	c.ports.ip = loopback
	if c.ListenAll {
		c.ports.ip = "0.0.0.0"
	}
	defaults := !c.ForCommand && c.Port == 0 && c.ports.claim(ctx, clientPortDefault)
	if !c.ForCommand && c.Port == 0 && !defaults {
		fmt.Fprintf(c.out, "holdfast: port %d is in use, so this cluster has other ports\n", clientPortDefault)
	}
	c.members = make(members, c.Members)
	for i := range c.members {
		m := &c.members[i]
		m.Name = fmt.Sprint("m", i+1)
		switch usual := clientPortDefault + i*portStep; {
		case c.Port != 0:
			m.Client = c.Port + i*portStep
			if err := c.ports.await(ctx, m.Client); err != nil {
				return err
			}
		case defaults && (i == 0 || c.ports.claim(ctx, usual)):
			m.Client = usual
		}
	}
	usualConsoles := defaults || c.Port != 0 && !c.ForCommand
	c.logs = map[string]*os.File{}
	for i := range c.members {
		m := &c.members[i]
		if usual := consolePortDefault + i*portStep; usualConsoles && c.ports.claim(ctx, usual) {
			m.Console = usual
		}
		err := c.ports.fill(ctx, &m.Client, &m.Console, &m.Peer)
		if err != nil {
			return err
		}
		if c.logs[m.Name], err = os.Create(filepath.Join(c.Dir, m.Name+".log")); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) dataDir(name string) string { return filepath.Join(c.Dir, name) }

// advertised returns a member's client URL. With --listen-all it has the address of the default route, as for any
// member on 0.0.0.0, because a client on another host that follows the member list would reach itself at loopback.
func (c *cluster) advertised(m member) string {
	listen := config.NewURLs(config.Listen, httpURL(c.ports.ip, m.Client))
	return cmp.Or(config.RoutedURL(listen, c.defaultHost), httpURL(loopback, m.Client))
}

// nodeFlags returns the flags of a member's consensus node.
func (c *cluster) nodeFlags(m member) []string {
	return []string{
		"--name=" + m.Name,
		"--data-dir=" + c.dataDir(m.Name),
		"--advertise-client-urls=" + c.advertised(m),
		"--listen-peer-urls=" + httpURL(loopback, m.Peer),
		"--initial-advertise-peer-urls=" + httpURL(loopback, m.Peer),
		"--initial-cluster=" + c.members.list(func(m member) string { return m.Name + "=" + httpURL(loopback, m.Peer) }),
		"--initial-cluster-token=" + filepath.Base(c.Dir),
		"--unsafe-no-fsync", "--listen-before-bootstrap=false",
	}
}

// flags returns all flags of a member. The user's come last, so that they override the others.
func (c *cluster) flags(m member, more ...string) []string {
	return slices.Concat(c.nodeFlags(m), []string{
		"--listen-client-urls=" + httpURL(c.ports.ip, m.Client),
		"--listen-console-urls=" + httpURL(c.ports.ip, m.Console), "--console-writes",
	}, more, c.MemberFlags)
}

// start returns once every member serves clients.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timing.Model{}.Of(startTimeout))
	defer cancel()
	if len(c.members) > 1 {
		return c.startProcesses(ctx)
	}
	m := c.members[0]
	var err error
	c.embedded, err = embed.Start(ctx, embed.Config{
		DataDir: c.dataDir(m.Name), Flags: c.flags(m), Log: c.log(m.Name),
		ClientURL: httpURL(loopback, m.Client), PeerURL: httpURL(loopback, m.Peer),
	})
	return err
}

func (c *cluster) log(name string) io.Writer {
	return &memberLog{name: name, file: c.logs[name], warnings: &c.warnings}
}

func (c *cluster) startProcesses(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	var tier []runner.Process
	consoles := c.members.consoles()
	for _, m := range c.members {
		if err := bootstrap(c.nodeFlags(m)); err != nil { //nolint:contextcheck // it waits only for the disk
			return fmt.Errorf("create the data of %s: %w", m.Name, err)
		}
		url := httpURL(loopback, m.Client)
		tier = append(tier, runner.Process{
			Name: m.Name, Path: self, Metrics: url + "/metrics", Ready: url + "/readyz",
			Args: c.flags(m, "--auto-membership", "--log-outputs=stdout", "--console-fallback-urls="+consoles,
				"--heartbeat-interval="+heartbeatMs, "--election-timeout="+electionMs),
		})
	}
	hint := fmt.Sprintf("to start it again: %s dev start %%s --endpoints %s",
		c.Program, address(loopback, c.members[0].Client))
	c.runner = runner.New(runner.Layout{Tiers: [][]runner.Process{tier}}, runner.Options{
		Output: c.out, Launcher: launcher{c}, Hint: hint,
	})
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
	cmd.Stdout = l.log(strings.TrimPrefix(cmd.Args[1], "--name="))
	cmd.Env = slices.DeleteFunc(cmd.Env, func(variable string) bool {
		return isSetting(variable) || strings.HasPrefix(variable, "NOTIFY_SOCKET=")
	})
	return runner.System{}.Launch(cmd)
}

// expired returns a context that is done, with which the runner does not wait.
func expired(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}
