package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/deploy/internal/backup/replay"
	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
)

// restoreFlags are the flags of "backup restore".
type restoreFlags struct {
	set                            *pflag.FlagSet
	from                           *location
	cluster                        *connect.Flags
	tempDir                        *string
	target                         replay.Target
	time, output, prefix, toPrefix string
	deleteExtra, dryRun, yes       bool
}

func declareRestore(f *pflag.FlagSet) action {
	r := &restoreFlags{set: f, from: declareLocation(f, "from"), cluster: connect.Declare(f, ""), tempDir: declareTempDir(f)}
	f.Int64Var(&r.target.Revision, "revision", 0, "Revision to restore. Without it or --time, the end of the backup is restored.")
	f.StringVar(&r.time, "time", "", "Time to restore, such as 2026-01-31T09:30:00Z.")
	f.Uint32Var(&r.target.Timeline, "timeline", 0, "Timeline to restore from, as numbered by backup list; a restored cluster starts a new one. Needed if timelines of different generations have the revision, or the end.")
	f.StringVar(&r.output, "output", "", "New snapshot `file` to write.")
	f.BoolVar(&r.target.Compact, "compact", false, "With --output, drop the history before the restored revision, which gives the smallest file.")
	f.StringVar(&r.prefix, "prefix", "", "Instead of writing a file, put the keys with this prefix back into the cluster at --endpoints.")
	f.BoolVar(&r.deleteExtra, "delete-extra", false, "With --prefix, also delete its keys that did not exist at the restored revision.")
	f.BoolVar(&r.dryRun, "dry-run", false, "With --prefix, list the keys that would be written or deleted, and change nothing.")
	f.StringVar(&r.toPrefix, "to-prefix", "", "With --prefix, write its keys under this prefix instead, without their leases.")
	f.BoolVar(&r.yes, "yes", false, "Do not ask before --delete-extra deletes keys in another cluster than the one that was backed up.")
	return r.run
}

func (r *restoreFlags) check() error {
	switch {
	case r.set.Changed("revision") && r.set.Changed("time"):
		return badInput("--revision and --time exclude each other")
	case r.set.Changed("revision") && r.target.Revision < 1:
		return badInput("--revision is %d: must be at least 1", r.target.Revision)
	case (r.output == "") == (r.prefix == ""):
		return badInput("pass either --output, or --prefix with --endpoints")
	case r.output != "" && (r.set.Changed("prefix") || r.set.Changed("to-prefix") || r.deleteExtra || r.dryRun || r.set.Changed("endpoints")):
		return badInput("--output excludes --prefix, --to-prefix, --endpoints, --delete-extra and --dry-run")
	case r.target.Compact && r.output == "":
		return badInput("--compact needs --output")
	case r.set.Changed("to-prefix") && r.toPrefix == "":
		return badInput("--to-prefix must not be empty")
	case r.deleteExtra && r.toPrefix != "" && r.toPrefix != r.prefix && strings.HasPrefix(r.prefix, r.toPrefix):
		return badInput("--delete-extra with --to-prefix %q would delete the keys under --prefix", r.toPrefix)
	case !r.set.Changed("time"):
		return nil
	}
	var ok bool
	if r.target.Time, ok = parseTime(r.time); !ok {
		return badInput("--time is %q: must be an RFC 3339 time with its time zone, such as 2026-01-31T09:30:00Z", r.time)
	}
	return nil
}

func (r *restoreFlags) run(ctx context.Context, c console) error {
	replayer, err := r.from.replayer(c)
	if err == nil {
		err = r.check()
	}
	if err != nil {
		return err
	}
	if r.prefix != "" {
		return r.putBack(ctx, c, replayer)
	}
	result, err := replayer.Restore(ctx, r.target, r.output)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.stdout, "Restored %s to %s: %d revisions replayed, %s.\n", describe(result), r.output, result.Replayed, contents(result))
	return err
}

func describe(r replay.Result) string {
	return fmt.Sprintf("revision %d (timeline %d, %s)", r.Revision, r.Timeline, replay.FormatTime(r.Time))
}

func contents(r replay.Result) string {
	return fmt.Sprintf("%d keys, %d leases, %d users, %d roles", r.Keys, len(r.Leases), len(r.Auth.Users), len(r.Auth.Roles))
}

// confirm asks before keys are deleted in another cluster than the backup's.
func (r *restoreFlags) confirm(ctx context.Context, c console, backup, cluster uint64, extra int) error {
	if r.yes {
		return nil
	}
	warning := fmt.Sprintf("--delete-extra would delete %d keys in cluster %x, but the backup is of cluster %x", extra, cluster, backup)
	switch confirmed, err := progress.Confirm(ctx, c.stderr, warning+". Continue?"); {
	case err != nil:
		return badInput("%s: list them with --dry-run, and confirm it with --yes", warning)
	case !confirmed:
		return errors.New("the restore was not confirmed; nothing was changed")
	}
	return nil
}

func (r *restoreFlags) putBack(ctx context.Context, c console, replayer *replay.Replayer) (err error) {
	client, err := r.cluster.Connect(c.logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if err := client.Check(ctx); err != nil {
		return err
	}
	plan := replay.PutBack{
		Client: client, Prefix: []byte(r.prefix), To: []byte(cmp.Or(r.toPrefix, r.prefix)), DeleteExtra: r.deleteExtra, TempDir: *r.tempDir,
		Confirm: func(backup, cluster uint64, extra int) error { return r.confirm(ctx, c, backup, cluster, extra) },
	}
	verb, extra, place := "Restored", "kept", ""
	if r.dryRun {
		verb, plan.DryRun = "Would restore", c.stdout
	}
	result, counts, err := replayer.PutBack(ctx, r.target, plan)
	if err != nil {
		return err
	}
	if r.toPrefix != "" {
		place = fmt.Sprintf(" as %q", r.toPrefix)
	}
	if r.deleteExtra {
		extra = "deleted"
	}
	_, err = fmt.Fprintf(c.stdout, "%s prefix %q%s from %s: %d keys written, %d unchanged, %d extra keys %s, %d keys skipped because they have a new lease.\n"+
		"At that revision the cluster had %s.\n",
		verb, r.prefix, place, describe(result), counts.Written, counts.Unchanged, counts.Extra, extra, counts.Skipped, contents(result))
	return err
}
