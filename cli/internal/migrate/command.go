package migrate

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const (
	bumpDefault        = 1_000_000_000
	atomicBytesDefault = 64 << 20
	// atomicBytesMax keeps a message within the target's 4,096 parts, which are half full on average at worst.
	atomicBytesMax = 384 << 20
)

// options holds the flags of all commands.
type options struct {
	verb
	from, to          *connect.Flags
	timeout           time.Duration
	fenceTimeout      time.Duration
	tempDir           string
	format            string
	yes, force        bool
	discardV2         bool
	atomicBytes, bump int64
	metricsURLs       *config.URLs
}

// group returns the word before the command's name.
func (c verb) group() string {
	if c.standby {
		return "standby"
	}
	return "migrate"
}

// lasting reports whether the command is a "run", which continues until it is stopped.
func (o *options) lasting() bool { return o.name == "run" }

func (o *options) hasSource() bool { return len(o.from.Endpoints) > 0 }
func (o *options) hasTarget() bool { return len(o.to.Endpoints) > 0 }

// verb describes one subcommand.
type verb struct {
	name, summary, help string
	// standby is set for the commands of "holdfast standby".
	standby bool
	// flags declares the flags that not all commands have.
	flags func(*pflag.FlagSet, *options)
	first rule
}

func migrateVerbs() []verb {
	return []verb{{
		name: "run", summary: "Copy a running etcd into an empty Holdfast cluster and follow its changes.",
		help: "The target refuses client writes until the cutover. The command can be stopped and run\n" +
			"again. After the cutover it renews the leases that clients still renew on the source,\n" +
			"and exits when none is left. While the source is out of reach, it renews them all.",
		flags: declareCopying, first: runMigration,
	}, {
		name: "status", summary: "Show the progress of a live migration and which side accepts writes.",
		help:  "--from is optional. Exits with 1 if a side does not answer, or if both or neither accept writes.",
		flags: declareFormat, first: showStatus,
	}, {
		name: "cutover", summary: "Fence the source, copy its last changes, compare both sides and open the target.",
		help: "It works with or without a running \"migrate run\", but only that renews the leases of clients\n" +
			"that have not moved yet. If it fails, it lifts the fence, or says which command makes one side writable.",
		flags: declareCutover, first: cutover,
	}, {
		name: "abort", summary: "Lift the fence, so that the source accepts writes and the target does not.",
		help: "It also undoes a finished cutover if no client has written to the target yet, and none of\n" +
			"the target's leases has run out on the source.",
		flags: func(f *pflag.FlagSet, o *options) {
			f.BoolVar(&o.force, "force", false,
				"Lift the fence although the target is stopped or lost. Without --to, do not ask it.")
		},
		first: abort,
	}}
}

func declareFormat(f *pflag.FlagSet, o *options) {
	f.StringVarP(&o.format, "write-out", "w", o.format, "Output format: table or json.")
}

func declareTempDir(f *pflag.FlagSet, o *options) {
	f.StringVar(&o.tempDir, "temp-dir", "",
		"Directory for snapshots of the source, each as large as its database. Defaults to the system's.")
	command.Mark(f, command.LocalPath, "temp-dir")
}

func declareCopying(f *pflag.FlagSet, o *options) {
	declareTempDir(f, o)
	f.BoolVar(&o.discardV2, "discard-v2-keys", false,
		"Continue even if the source serves etcd's v2 API, whose keys are not copied.")
	if o.standby {
		f.Int64Var(&o.atomicBytes, "atomic-catch-up-bytes", atomicBytesDefault,
			"Largest catch-up from a snapshot that the standby applies in one step, which needs memory on its members.")
	}
}

func declareCutover(f *pflag.FlagSet, o *options) {
	declareCopying(f, o)
	f.BoolVarP(&o.yes, "yes", "y", false, "Do not ask for confirmation.")
	f.DurationVar(&o.fenceTimeout, "fence-timeout", o.fenceTimeout,
		"Give up and lift the fence if writes have been paused for this long.")
}

// Extend returns a program's commands with those of this package added to its "migrate" group.
func Extend(program []command.Command) []command.Command {
	program = slices.Clone(program)
	group := &program[slices.IndexFunc(program, func(c command.Command) bool { return c.Name == "migrate" })]
	for _, c := range migrateVerbs() {
		group.Commands = append(slices.Clip(group.Commands), c.command())
	}
	return program
}

// Standby returns the command "holdfast standby".
func Standby() command.Command {
	group := command.Command{Name: "standby", Summary: "Keep a second cluster up to date, and make it the primary."}
	for _, c := range []verb{{
		name: "run", summary: "Copy the primary into an empty cluster, and keep that standby up to date.",
		help: "The standby serves reads and watches, and refuses writes. The command can be stopped and run again,\n" +
			"and a second copy waits until the first stops. After a promotion it keeps the old primary fenced.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareCopying(f, o)
			o.metricsURLs = config.NewURLs(config.Listen)
			f.Var(o.metricsURLs, "listen-metrics-urls",
				"http or unix URLs to serve this process's /metrics on. The standby's members report the lag.")
		},
		first: runStandby,
	}, {
		name: "promote", summary: "Make the standby the primary.",
		help: "If the primary answers, it is fenced first, and nothing is lost. Otherwise the command needs --force,\n" +
			"and both sites accept writes until the old primary can be reached and fenced.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareCutover(f, o)
			f.BoolVar(&o.force, "force", false,
				"Promote even if the primary does not answer, and lose its last writes. Without --from, do not ask it.")
			f.Int64Var(&o.bump, "bump-revision", o.bump, "Number of revisions that a forced promotion skips.")
		},
		first: promote,
	}, {
		name: "lost", summary: "List the writes that only the old primary has after a forced promotion.",
		help: "Give it the --from and --to of the promotion. It changes nothing.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareTempDir(f, o)
			declareFormat(f, o)
		},
		first: listLost,
	}} {
		c.standby = true
		group.Commands = append(group.Commands, c.command())
	}
	return group
}

func (c verb) command() command.Command {
	return connect.Command(c.declare, command.Command{
		Name: c.name, Usage: "--from URLS --to URLS [flags]", NoArguments: "takes no arguments",
		Summary: c.summary, Details: c.summary + "\n" + c.help,
	})
}

func (c verb) declare(f *pflag.FlagSet) connect.Action {
	o := &options{from: connect.Declare(f, "from-"), to: connect.Declare(f, "to-"), fenceTimeout: 30 * time.Second, format: "table"}
	f.Lookup("from").Usage = "Comma-separated client URLs of the source, which runs etcd 3.4 to 3.7."
	f.Lookup("to").Usage = "Comma-separated client URLs of the target, which runs Holdfast."
	o.verb, o.bump = c, bumpDefault
	if c.standby {
		f.Lookup("from").Usage = "Comma-separated client URLs of the primary (the source), which runs Holdfast or etcd."
		f.Lookup("to").Usage = "Comma-separated client URLs of the standby (the target), which runs Holdfast."
	}
	f.DurationVar(&o.timeout, "command-timeout", 10*time.Second, "Time to wait for a cluster that does not respond. Copying waits without limit.")
	c.flags(f, o)
	return o.main
}

func (o *options) main(ctx context.Context, c connect.Console) error {
	switch {
	case !o.hasSource() && o.name != "status" && (!o.standby || !o.force):
		return command.BadInput("--from is empty: set it to the client URLs of the source")
	case !o.hasTarget() && (o.standby || !o.force):
		return command.BadInput("--to is empty: set it to the client URLs of the target")
	case o.timeout <= 0 || o.fenceTimeout <= 0:
		return command.BadInput("a timeout must be positive")
	case o.bump <= 0:
		return command.BadInput("--bump-revision is %d: must be positive", o.bump)
	case o.atomicBytes < 0 || o.atomicBytes > atomicBytesMax:
		return command.BadInput("--atomic-catch-up-bytes is %d: must be from 0 to %d", o.atomicBytes, atomicBytesMax)
	case o.format != "table" && o.format != "json":
		return command.BadInput("--write-out is %q: must be table or json", o.format)
	}
	m, err := newMigrator(ctx, o, c.Stdout, c.Stderr)
	if err != nil {
		return err
	}
	defer m.close()
	return m.executeWithMetrics(ctx)
}
