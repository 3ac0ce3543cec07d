package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// restoreCommand is "backup restore --prefix". That is "undo --prefix --since --from", except that it keeps newer keys
// by default, and accepts a backup of another cluster. With --to-prefix it is a copy whose source is the backup.
type restoreCommand struct {
	*options
	*writeFlags

	toPrefix    string
	deleteExtra bool
}

// DeclarePrefixRestore declares the flags that "backup restore" has only for --prefix.
func DeclarePrefixRestore(f *pflag.FlagSet) backup.PrefixRestore {
	r := &restoreCommand{options: &options{set: f, connection: connect.Declare(f, "")}, writeFlags: declareWrites(f)}
	f.StringVar(&r.prefix, "prefix", "",
		"Instead of writing a file, put the keys with this prefix back into the cluster at --endpoints.")
	f.BoolVar(&r.deleteExtra, "delete-extra", false,
		"With --prefix, also delete its keys that did not exist at the restored revision.")
	f.StringVar(&r.toPrefix, "to-prefix", "", "With --prefix, write its keys under this prefix instead.")
	f.DurationVar(&r.timeout, "command-timeout", 0,
		"With --prefix, time to wait for each response of the cluster, including retries; 0 means no limit.")
	return r.run
}

// copies reports whether the keys are written under another prefix.
func (r *restoreCommand) copies() bool { return r.toPrefix != "" && r.toPrefix != r.prefix }

func (r *restoreCommand) run(ctx context.Context, c connect.Console, from *replay.Source, at replay.Target) error {
	switch {
	case r.set.Changed("to-prefix") && r.toPrefix == "":
		return command.BadInput("--to-prefix must not be empty")
	case r.deleteExtra && r.copies() && strings.HasPrefix(r.prefix, r.toPrefix):
		return command.BadInput("--delete-extra with --to-prefix %q would delete the keys under --prefix", r.toPrefix)
	}
	if err := r.checkLeases(); err != nil {
		return err
	}
	return r.use(ctx, session{Console: c, backup: from}, true, func(s session) error {
		p := r.propose(s, "restore", from.TempDir)
		defer p.close()
		restored, err := r.plan(ctx, p, at)
		if err == nil {
			err = r.checkOrigin(ctx, p, restored, at)
		}
		if errors.Is(err, history.ErrNoMatch) {
			return fmt.Errorf("nothing was changed: %w --prefix %q, at revision %d", err, r.prefix, restored.Revision)
		} else if err != nil {
			return p.refusal(err)
		}
		return p.execute(ctx)
	})
}

// plan adds the steps, and returns the point of the backup that it has read.
func (r *restoreCommand) plan(ctx context.Context, p *proposal, at replay.Target) (restored replay.Result, err error) {
	err = p.backup.Replayer.View(ctx, at, history.Prefix(r.prefix), p.backup.TempDir, func(then *replay.State) error {
		restored = then.Result
		if text := then.Point().Explain(); text != "" {
			fmt.Fprintln(p.Stderr, text)
		}
		subject := showKey([]byte(r.prefix))
		if r.copies() {
			subject += " as " + showKey([]byte(r.toPrefix))
		}
		p.heading = []string{fmt.Sprintf("Restoring the keys under %s from revision %d (timeline %d, %s).",
			subject, restored.Revision, restored.Timeline, replay.FormatTime(restored.Time))}
		p.repeat = fmt.Sprint("with --revision ", restored.Revision)
		if r.copies() {
			transfer := history.Transfer{From: r.prefix, To: r.toPrefix, DeleteExtra: r.deleteExtra}
			return p.plan.AddCopy(ctx, transfer, then)
		}
		return p.plan.AddRestore(ctx, then, history.Restore{Prefix: r.prefix, KeepExtra: !r.deleteExtra})
	})
	return restored, err
}

// checkOrigin returns history.ErrNoMatch for a prefix that has never had a key. It warns unless the backup is proved to
// be of the cluster's history. That is no error, because copying a prefix into another cluster is a use of the command.
func (r *restoreCommand) checkOrigin(ctx context.Context, p *proposal, restored replay.Result, at replay.Target) error {
	source := *p.backup
	source.Timeline = restored.Timeline
	timeline, unproved := source.Open(ctx, history.When{Revision: restored.Revision})
	if p.plan.Counts == (history.Counts{}) {
		if unproved != nil {
			return unproved
		}
		if err := p.cluster.CheckExisted(ctx, history.Prefix(r.prefix), timeline, restored.Revision); err != nil {
			return err
		}
	}
	if unproved == nil {
		point := history.Point{Revision: restored.Revision, Time: at.Time}
		unproved = p.cluster.ProvePoint(ctx, timeline, history.Prefix(cmp.Or(r.toPrefix, r.prefix)), point)
	}
	p.unattended = unproved == nil
	if unproved != nil {
		p.heading = append(p.heading,
			fmt.Sprintf("Warning: the backup may be of another cluster or history: %v.", unproved))
	}
	return ctx.Err()
}
