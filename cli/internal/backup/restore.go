package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// PrefixRestore runs "backup restore --prefix" for the point of a backup that the other flags have selected.
type PrefixRestore func(ctx context.Context, c connect.Console, from *replay.Source, at replay.Target) error

// restoreFlags are the flags of "backup restore", except for those that only --prefix has.
type restoreFlags struct {
	set           *pflag.FlagSet
	from          *Location
	tempDir       *string
	target        replay.Target
	time, output  string
	restorePrefix PrefixRestore
}

func declareRestore(f *pflag.FlagSet, restorePrefix PrefixRestore) connect.Action {
	r := &restoreFlags{set: f, from: DeclareLocation(f, "from"), tempDir: declareTempDir(f)}
	r.restorePrefix = restorePrefix
	f.Int64Var(&r.target.Revision, "revision", 0, "Revision to restore. Without it or --time, the end of the backup is restored.")
	f.StringVar(&r.time, "time", "", "The point to restore: "+history.WhenForms+".")
	f.Uint32Var(&r.target.Timeline, "timeline", 0, "Timeline to restore from, as numbered by backup list; a restored cluster starts a new one. Needed if timelines of different generations have the revision, or the end.")
	f.StringVar(&r.output, "output", "", "New snapshot `file` to write.")
	f.BoolVar(&r.target.Compact, "compact", false, "With --output, drop the history before the restored revision, which gives the smallest file.")
	command.Mark(f, command.Harmless, "compact")
	command.Mark(f, command.LocalPath, "output")
	return r.run
}

var onlyWithPrefix = []string{"prefix", "to-prefix", "endpoints", "delete-extra", "dry-run"}

// isSet reports whether a flag is given and, if it is a switch, turned on.
func (r *restoreFlags) isSet(name string) bool {
	on, err := r.set.GetBool(name)
	return on || err != nil && r.set.Changed(name)
}

func (r *restoreFlags) check() error {
	switch {
	case r.set.Changed("revision") && r.set.Changed("time"):
		return command.BadInput("--revision and --time exclude each other")
	case r.set.Changed("revision") && r.target.Revision < 1:
		return command.BadInput("--revision is %d: must be at least 1", r.target.Revision)
	case (r.output == "") == (r.set.Lookup("prefix").Value.String() == ""):
		return command.BadInput("pass either --output, or --prefix with --endpoints")
	case r.output != "" && slices.ContainsFunc(onlyWithPrefix, r.isSet):
		return command.BadInput("--output excludes --prefix, --to-prefix, --endpoints, --delete-extra and --dry-run")
	case r.target.Compact && r.output == "":
		return command.BadInput("--compact needs --output")
	case !r.set.Changed("time"):
		return nil
	}
	at, err := history.ParseWhen(r.time, host.Now())
	if err != nil {
		return command.BadInput("--time is %q: %v", r.time, err)
	}
	r.target.Revision, r.target.Time = at.Revision, at.Time
	return nil
}

func (r *restoreFlags) run(ctx context.Context, c connect.Console) error {
	replayer, err := r.from.Replayer(c)
	if err == nil {
		err = r.check()
	}
	if err != nil {
		return err
	}
	if r.output == "" {
		defer replayer.Close()
		source := &replay.Source{Replayer: replayer, Timeline: r.target.Timeline, TempDir: *r.tempDir}
		return r.restorePrefix(ctx, c, source, r.target)
	}
	result, err := replayer.Restore(ctx, r.target, r.output)
	if err != nil {
		return adviseRevision(err)
	}
	r.explain(c, result)
	_, err = fmt.Fprintf(c.Stdout, "Restored %s to %s: %d revisions replayed, %s.\n", describe(result), r.output, result.Replayed, contents(result))
	return err
}

// adviseRevision adds the remedy to the error for a time that cannot be placed.
func adviseRevision(err error) error {
	if _, unplaced := errors.AsType[*history.UnplacedError](err); unplaced {
		return fmt.Errorf("%w; pass --revision in place of --time", err)
	}
	return err
}

// explain says what --time was understood to mean.
func (r *restoreFlags) explain(c connect.Console, result replay.Result) {
	if !r.target.Time.IsZero() {
		fmt.Fprintln(c.Stderr, history.Point{Revision: result.Revision, Time: r.target.Time}.Explain())
	}
}

func describe(r replay.Result) string {
	return fmt.Sprintf("revision %d (timeline %d, %s)", r.Revision, r.Timeline, replay.FormatTime(r.Time))
}

func contents(r replay.Result) string {
	return fmt.Sprintf("%d keys, %d leases, %d users, %d roles", r.Keys, len(r.Leases), len(r.Auth.Users), len(r.Auth.Roles))
}
