package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// restoreFlags are the flags of "backup restore".
type restoreFlags struct {
	set                            *pflag.FlagSet
	from                           *Location
	cluster                        *connect.Flags
	tempDir                        *string
	target                         replay.Target
	time, output, prefix, toPrefix string
	deleteExtra, dryRun, yes       bool
	includeLeased                  bool
	timeout                        time.Duration
}

func declareRestore(f *pflag.FlagSet) connect.Action {
	r := &restoreFlags{set: f, from: DeclareLocation(f, "from"), cluster: connect.Declare(f, ""), tempDir: declareTempDir(f)}
	f.Int64Var(&r.target.Revision, "revision", 0, "Revision to restore. Without it or --time, the end of the backup is restored.")
	f.StringVar(&r.time, "time", "", "The point to restore: "+history.WhenForms+".")
	f.Uint32Var(&r.target.Timeline, "timeline", 0, "Timeline to restore from, as numbered by backup list; a restored cluster starts a new one. Needed if timelines of different generations have the revision, or the end.")
	f.StringVar(&r.output, "output", "", "New snapshot `file` to write.")
	f.BoolVar(&r.target.Compact, "compact", false, "With --output, drop the history before the restored revision, which gives the smallest file.")
	f.StringVar(&r.prefix, "prefix", "", "Instead of writing a file, put the keys with this prefix back into the cluster at --endpoints.")
	f.BoolVar(&r.deleteExtra, "delete-extra", false, "With --prefix, also delete its keys that did not exist at the restored revision.")
	f.BoolVar(&r.includeLeased, "include-leased", false,
		"With --prefix, also restore the keys of locks and elections, and take keys from their leases.")
	f.BoolVar(&r.dryRun, "dry-run", false, "With --prefix, list the keys that would be written or deleted, and change nothing.")
	f.StringVar(&r.toPrefix, "to-prefix", "", "With --prefix, write its keys under this prefix instead, without their leases.")
	f.BoolVar(&r.yes, "yes", false,
		"With --prefix, do not ask before changing keys in another cluster than the one that was backed up.")
	f.DurationVar(&r.timeout, "command-timeout", 0,
		"With --prefix, time to wait for each response of the cluster, including retries; 0 means no limit.")
	command.Mark(f, command.Harmless, "compact", "dry-run")
	command.Mark(f, command.LocalPath, "output")
	return r.run
}

func (r *restoreFlags) check() error {
	switch {
	case r.set.Changed("revision") && r.set.Changed("time"):
		return command.BadInput("--revision and --time exclude each other")
	case r.set.Changed("revision") && r.target.Revision < 1:
		return command.BadInput("--revision is %d: must be at least 1", r.target.Revision)
	case (r.output == "") == (r.prefix == ""):
		return command.BadInput("pass either --output, or --prefix with --endpoints")
	case r.output != "" && (r.set.Changed("prefix") || r.set.Changed("to-prefix") || r.deleteExtra || r.dryRun || r.set.Changed("endpoints")):
		return command.BadInput("--output excludes --prefix, --to-prefix, --endpoints, --delete-extra and --dry-run")
	case r.target.Compact && r.output == "":
		return command.BadInput("--compact needs --output")
	case r.set.Changed("to-prefix") && r.toPrefix == "":
		return command.BadInput("--to-prefix must not be empty")
	case r.deleteExtra && r.toPrefix != "" && r.toPrefix != r.prefix && strings.HasPrefix(r.prefix, r.toPrefix):
		return command.BadInput("--delete-extra with --to-prefix %q would delete the keys under --prefix", r.toPrefix)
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
	if r.prefix != "" {
		return adviseRevision(r.putBack(ctx, c, replayer))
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
