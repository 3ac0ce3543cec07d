// Package dev is `holdfast dev`: a throwaway cluster for a laptop or for CI.
//
// A single member runs inside the dev process. Several members are its child processes, which Linux
// kills if it dies. A further child, the guard, runs the user's command and cleans up after a
// SIGKILL of the dev process. No member reads a HOLDFAST_ or ETCD_ variable.
package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

const (
	membersMax = 7
	dirPrefix  = "holdfast-dev-"
)

const help = `Usage: holdfast dev [flags] [-- COMMAND...]

Run a throwaway cluster on 127.0.0.1, with temporary data and the web console.

  holdfast dev                     Run one member until Ctrl-C, on port 2379 if that is free
  holdfast dev -- go test ./...    Run a command with ETCDCTL_ENDPOINTS set, and exit with its code
  holdfast dev --members 3         Run three members, each in its own process
  holdfast dev kill m2             Kill one of them, as kill -9 does
  holdfast dev start m2 [--wipe]   Start it again, with or without its data

The command gets free ports, and no HOLDFAST_, ETCD_ or ETCDCTL_ variable that could lead it to
another cluster. The data is not synced to disk, and is deleted at the end.`

// Command returns the command.
func Command() process.Command {
	return process.Command{
		Use:     "dev [-- COMMAND...]",
		Summary: "Run a throwaway cluster until Ctrl-C, or for the command after --.",
		Flags:   func(f *pflag.FlagSet) { new(options).declare(f) },
		Run:     dispatch,
	}
}

// options describe one run.
type options struct {
	members   int
	listenAll bool
	command   []string // empty: run until a signal arrives
	env       []string

	// For kill and start.
	endpoints string
	wipe      bool
}

func (o *options) declare(f *pflag.FlagSet) {
	f.IntVar(&o.members, "members", 1, fmt.Sprintf("Number of members, from 1 to %d.", membersMax))
	f.BoolVar(&o.listenAll, "listen-all", false,
		"Serve clients and the console on all interfaces, without authentication. A container needs this.")
	f.StringVar(&o.endpoints, "endpoints", "",
		"For kill and start: the cluster. Defaults to "+endpointsVariable+", or else 127.0.0.1:2379.")
	f.BoolVar(&o.wipe, "wipe", false, "For start: delete the member's data first, so that it replaces itself.")
}

func dispatch(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	o, args := &options{env: src.Env}, src.Args
	dashes := slices.Index(args, "--")
	if dashes >= 0 {
		args, o.command = args[:dashes], args[dashes+1:]
	}
	f := pflag.NewFlagSet("dev", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	o.declare(f)
	err := f.Parse(args)
	switch verb := f.Arg(0); {
	case errors.Is(err, pflag.ErrHelp):
		const columns = 120
		_, err := fmt.Fprintf(stdout, "%s\n\n%s", help, f.FlagUsagesWrapped(columns))
		return err
	case verb == guardCommand:
		return runGuard(f.Args()[1:])
	case f.NArg() > 0 && (verb != verbKill && verb != verbStart || dashes >= 0):
		return cmdline.BadInput("unexpected argument %q: to run a program, put -- before it", verb)
	case err != nil:
		return cmdline.BadInput("%v", err)
	case o.wipe && verb != verbStart:
		return cmdline.BadInput("--wipe is only for dev start")
	case f.NArg() > 0 && f.NArg() != 2:
		return cmdline.BadInput("dev %s takes the name of one member, such as m2", verb)
	case f.NArg() > 0:
		if o.listenAll || f.Changed("members") && o.variable("HOLDFAST_MEMBERS") != strconv.Itoa(o.members) {
			return cmdline.BadInput("--members and --listen-all are only for a new cluster, not for dev %s", verb)
		}
		if !f.Changed("endpoints") {
			o.endpoints = cmp.Or(o.variable(endpointsVariable), address(loopback, clientPortDefault))
		}
		return o.ask(ctx, request{Verb: verb, Name: f.Arg(1), Wipe: o.wipe}, stdout)
	case f.Changed("endpoints"):
		return cmdline.BadInput("--endpoints is only for dev kill and dev start; a new cluster chooses its ports")
	case o.members < 1 || o.members > membersMax:
		return cmdline.BadInput("--members is %d, but must be from 1 to %d", o.members, membersMax)
	case dashes < 0:
		return o.run(ctx, stdout)
	case len(o.command) == 0:
		return cmdline.BadInput("a command must follow --")
	}
	return o.run(ctx, stderr)
}

func (o *options) variable(name string) string {
	for _, entry := range o.env {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// run runs a cluster, and the command if there is one. Its own messages go to out.
func (o *options) run(ctx context.Context, out io.Writer) (err error) {
	var path string
	if len(o.command) > 0 {
		if path, err = findProgram(o.command[0]); err != nil {
			return err
		}
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed output must not end the cluster
	signals := make(chan os.Signal, 8)
	notify(signals)

	guard, err := startGuard()
	if err != nil {
		return err
	}
	defer guard.release()
	dir, err := makeDir()
	if err != nil {
		return err
	}
	guard.send(order{Remove: dir})
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	c := &cluster{dir: dir, out: out, guard: guard}
	defer c.stop(ctx)
	if err := c.plan(ctx, o); err != nil {
		return err
	}
	err = c.start(ctx)
	if ctx.Err() != nil || len(signals) > 0 {
		return o.interrupted(signals)
	}
	if err != nil {
		return err
	}
	if len(o.command) > 0 {
		return guard.run(order{Path: path, Args: o.command, Env: c.announceToCommand(o.env)}, signals)
	}
	c.announceToUser(o)
	return c.wait(signals)
}

// notify relays the signals that end a program. SIGHUP stays ignored under nohup.
func notify(signals chan<- os.Signal) {
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
}

// interrupted returns the result of a run that a signal has ended before the cluster was ready. A
// command that never ran must not appear to have succeeded.
func (o *options) interrupted(signals <-chan os.Signal) error {
	if len(o.command) == 0 {
		return nil
	}
	s := os.Interrupt // stands for a signal that came before notify
	if len(signals) > 0 {
		s = <-signals
	}
	return exitError{Code: signalCodeBase + number(s)}
}

// makeDir creates the temporary directory and returns its absolute path.
func makeDir() (string, error) {
	dir, err := os.MkdirTemp(tempParent(), dirPrefix)
	if err != nil {
		return "", fmt.Errorf("cannot create the data directory; set TMPDIR to a writable directory: %w", err)
	}
	return filepath.Abs(dir)
}

// tempParent returns TMPDIR or /tmp. Holdfast's image has neither, but a writable working directory.
func tempParent() string {
	if _, err := os.Stat(os.TempDir()); errors.Is(err, fs.ErrNotExist) && os.Getenv("TMPDIR") == "" {
		return "."
	}
	return os.TempDir()
}
