// Package dev is `holdfast dev`: a throwaway cluster for a laptop or for CI.
//
// The dev process starts a second process, the guard, which runs the cluster: a single member inside
// itself, or several as its children. The guard has its own session, and deletes the data once the dev
// process has exited. No member reads a HOLDFAST_ or ETCD_ variable.
//
// With a command, the dev process replaces itself with it, as env does. So the command has the pid, the
// process group, the descriptors and the exit status that its caller expects, and nothing forwards signals.
// Go's runtime leaves two differences: it opens /dev/null for a closed standard stream, and it keeps a signal
// ignored only if that is SIGHUP, SIGINT or one of job control.
package dev

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/process/command"
)

const membersMax = 7

const details = `Run a throwaway cluster on 127.0.0.1, with temporary data and the web console.

  holdfast dev                     Run one member until Ctrl-C, on port 2379 if that is free
  holdfast dev -- go test ./...    Run a command with ETCDCTL_ENDPOINTS set, and exit with its code
  holdfast dev --members 3         Run three members, each in its own process
  holdfast dev kill m2             Kill one of them, as kill -9 does
  holdfast dev start m2 [--wipe]   Start it again, with or without its data

The command runs as with env. It gets free ports, and no HOLDFAST_, ETCD_ or ETCDCTL_ variable that
could lead it to another cluster. The members' warnings go to its standard error. The data is not
synced to disk, and is deleted at the end.`

// Command returns the command.
func Command() command.Command {
	return command.Command{
		Name: "dev", Argument: "-- COMMAND...", Usage: "[flags] [-- COMMAND...]", CheckArguments: checkArguments,
		Summary: "Run a throwaway cluster until Ctrl-C, or for the command after --.", Details: details,
		Declare: declare,
	}
}

// options describe one run.
type options struct {
	order
	command []string // empty: run until a signal arrives
	env     []string
	// ignored names the variables in env that would configure a server.
	ignored []string

	// For kill and start.
	endpoints string
	wipe      bool
}

func declare(f *pflag.FlagSet) command.Run {
	o := &options{}
	f.IntVar(&o.Members, "members", 1, fmt.Sprintf("Number of members, from 1 to %d.", membersMax))
	f.Var((*portValue)(&o.Port), "port",
		"Client port of m1; that of each further member is 100 higher. Fails if one is in use.")
	f.StringArrayVar(&o.MemberFlags, "member-flag", nil,
		"A flag for every member, as in --member-flag=--max-txn-ops=1024. May be repeated.")
	f.BoolVar(&o.ListenAll, "listen-all", false,
		"Serve clients and the console on all interfaces, without authentication. A container needs this.")
	f.StringVar(&o.endpoints, "endpoints", "",
		"For kill and start: the cluster. Defaults to "+endpointsVariable+", or else 127.0.0.1:2379.")
	f.BoolVar(&o.wipe, "wipe", false, "For start: delete the member's data first, so that it replaces itself.")
	return func(ctx context.Context, in command.Input) error {
		o.env, o.ignored = in.Env, in.ServerVariables
		return o.dispatch(ctx, f, in.Stdout, in.Stderr)
	}
}

// checkArguments accepts a verb, or a command after "--".
func checkArguments(f *pflag.FlagSet) error {
	isVerb := slices.Contains([]string{verbKill, verbStart, guardCommand}, f.Arg(0))
	if dashes := f.ArgsLenAtDash(); dashes > 0 || dashes < 0 && f.NArg() > 0 && !isVerb {
		return fmt.Errorf("unexpected argument %q: to run a program, put -- before it", f.Arg(0))
	}
	return nil
}

func (o *options) dispatch(ctx context.Context, f *pflag.FlagSet, stdout, stderr io.Writer) error {
	verb, hasDashes := f.Arg(0), f.ArgsLenAtDash() == 0
	if hasDashes {
		verb, o.command = "", f.Args()
		o.ForCommand = true
	}
	switch {
	case verb == guardCommand:
		return runGuard(ctx, stderr)
	case o.wipe && verb != verbStart:
		return command.BadInput("--wipe is only for dev start")
	case verb != "" && f.NArg() != 2:
		return command.BadInput("dev %s takes the name of one member, such as m2", verb)
	case verb != "":
		if o.ListenAll || o.given(f, "members") || o.given(f, "port") || o.given(f, "member-flag") {
			return command.BadInput(
				"--members, --port, --member-flag and --listen-all are only for a new cluster, not for dev %s", verb)
		}
		if !f.Changed("endpoints") {
			o.endpoints = cmp.Or(command.Getenv(o.env, endpointsVariable), address(loopback, clientPortDefault))
		}
		return o.ask(ctx, request{Verb: verb, Name: f.Arg(1), Wipe: o.wipe}, stdout)
	case f.Changed("endpoints"):
		return command.BadInput("--endpoints is only for dev kill and dev start; a new cluster takes --port")
	case o.Members < 1 || o.Members > membersMax:
		return command.BadInput("--members is %d, but must be from 1 to %d", o.Members, membersMax)
	case o.Port+(o.Members-1)*portStep > portMax:
		return command.BadInput("--port %d is too high for %d members, whose ports are %d apart",
			o.Port, o.Members, portStep)
	case hasDashes && len(o.command) == 0:
		return command.BadInput("a command must follow --")
	case o.ListenAll && len(o.ignored) > 0: // on loopback, they are probably meant for another cluster
		return command.BadInput("with --listen-all, dev would serve other hosts and ignore %s: unset each, and pass "+
			"its flag with --member-flag, as in --member-flag=--initial-root-password-file=FILE",
			strings.Join(o.ignored, ", "))
	}
	if err := checkMemberFlags(o.MemberFlags); err != nil {
		return err
	}
	return o.run(ctx)
}

// given reports whether a flag is set, and its variable is not. The variables for a new cluster may still be
// set when dev kill runs.
func (o *options) given(f *pflag.FlagSet, name string) bool {
	return f.Changed(name) && command.Getenv(o.env, command.VariableName("HOLDFAST_", name)) == ""
}

// ownFlag matches the flags that place a member, which dev sets itself. Others could lead it to real data.
var ownFlag = regexp.MustCompile(`^--?(name|(data|wal)-dir|config-file|listen-(client|peer|console)-urls|` +
	`initial-advertise-peer-urls|initial-cluster(-\w+)?|discovery(-[\w-]+)?)(=|$)`)

func checkMemberFlags(flags []string) error {
	for _, flag := range flags {
		name, _, _ := strings.Cut(flag, "=")
		switch {
		case !strings.HasPrefix(flag, "-"):
			return command.BadInput("--member-flag takes one whole flag, as in --member-flag=--max-txn-ops=1024")
		case slices.Contains([]string{"h", "help", "version"}, strings.TrimLeft(name, "-")):
			return command.BadInput("--member-flag cannot be %s, with which a member exits at once: "+
				"holdfast --help lists the members' flags", name)
		case ownFlag.MatchString(flag):
			return command.BadInput("--member-flag cannot set %s, because dev chooses the members' names, "+
				"directories and addresses: use --port, --listen-all or TMPDIR", name)
		}
	}
	return nil
}

// portValue is the value of --port. 0 lets dev choose.
type portValue int

// Set implements pflag.Value.
func (p *portValue) Set(text string) error {
	if strings.HasPrefix(text, "tcp://") { // Kubernetes sets HOLDFAST_PORT to this for a Service named holdfast
		return nil
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return fmt.Errorf("must be a number from 0 to %d", portMax)
	}
	*p = portValue(port)
	return nil
}

func (p *portValue) String() string { return strconv.Itoa(int(*p)) }

// Type implements pflag.Value.
func (*portValue) Type() string { return "int" }
