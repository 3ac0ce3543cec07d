package backup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// putBack runs "backup restore --prefix". That is "undo --prefix --from" with other defaults and other output.
func (r *restoreFlags) putBack(ctx context.Context, c connect.Console, replayer *replay.Replayer) (err error) {
	client, err := r.cluster.Connect(ctx, c.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if err := client.Check(ctx, r.timeout); err != nil {
		return err
	}
	client.Announce(c.Stderr, r.dryRun)
	options := history.Options{Leases: history.RestoreLeases, TempDir: *r.tempDir, Progress: c.Reporter.StartKeys}
	if r.includeLeased {
		options.Leases = history.IncludeLeases
	}
	matched := false
	options.Inspect = func(_ history.Action, d history.Difference) {
		matched = matched || d.Then != nil || r.toPrefix == "" // the keys under --to-prefix say nothing about --prefix
	}
	cluster := client.History(c.Logger, r.timeout)
	plan := history.NewPlan(cluster, options)
	defer plan.Close()
	defer replayer.Close()
	var result replay.Result
	err = replayer.View(ctx, r.target, history.Prefix(r.prefix), *r.tempDir, func(then *replay.State) (err error) {
		result = then.Result
		r.explain(c, result)
		restore := history.Restore{Prefix: r.prefix, To: cmp.Or(r.toPrefix, r.prefix), KeepExtra: !r.deleteExtra}
		_, err = plan.AddRestore(ctx, then, restore)
		return err
	})
	if err != nil {
		return err
	}
	source := replay.Source{Replayer: replayer, Timeline: result.Timeline, TempDir: *r.tempDir}
	timeline, err := source.Open(ctx, history.When{Revision: result.Revision})
	if err == nil && !matched {
		err = cluster.CheckExisted(ctx, history.Prefix(r.prefix), timeline, result.Revision)
	}
	unproved := err
	switch {
	case err == nil:
		at := history.Point{Revision: result.Revision, Time: r.target.Time}
		unproved = cluster.ProvePoint(ctx, timeline, history.Prefix(cmp.Or(r.toPrefix, r.prefix)), at)
	case errors.Is(err, history.ErrNoMatch):
		return fmt.Errorf("nothing was changed: %w --prefix %q, at revision %d or since",
			err, r.prefix, result.Revision)
	case !matched:
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.dryRun {
		warnUnproved(c.Stdout, unproved)
		err = listWrites(c.Stdout, plan)
	} else {
		warnUnproved(c.Stderr, unproved)
		err = r.confirm(ctx, c, plan.Counts, unproved)
		if err == nil && plan.Counts.Writes() > 0 {
			err = apply(ctx, plan)
		}
	}
	if err != nil {
		return err
	}
	if err := listSkipped(c.Stdout, plan); err != nil {
		return err
	}
	err = r.summarize(c.Stdout, result, plan.Counts)
	if !r.dryRun && plan.Counts.Writes() > 0 {
		client.ReportChanged(c.Stderr)
	}
	if skipped := plan.Counts.Skips(); err == nil && skipped > 0 {
		return command.Partial("the restore leaves out %d keys", skipped)
	}
	return err
}

// warnUnproved names the difference between the histories. It is no error, because copying a prefix into another
// cluster is a use of the command.
func warnUnproved(w io.Writer, unproved error) {
	if unproved != nil {
		fmt.Fprintf(w, "Warning: the backup may be of another cluster or history: %v.\n", unproved)
	}
}

// confirm asks before keys are changed in a cluster whose history is not proved to be the backup's. unproved is the
// result of ProvePoint.
func (r *restoreFlags) confirm(ctx context.Context, c connect.Console, counts history.Counts, unproved error) error {
	if r.yes || unproved == nil || counts.Writes() == 0 {
		return nil
	}
	effect := fmt.Sprintf("the restore would create %d, overwrite %d and delete %d keys in a cluster that may not be "+
		"the backup's", counts[history.Recreate], counts[history.Revert], counts[history.Delete])
	return progress.Confirm(ctx, c.Stderr, effect+". Continue?",
		errors.New("the restore was not confirmed; nothing was changed"),
		command.BadInput("%s: list them with --dry-run, and confirm it with --yes", effect))
}

// listWrites writes a line for each put, and then for each deletion.
func listWrites(w io.Writer, plan *history.Plan) error {
	out := bufio.NewWriter(w)
	verbs := map[history.Action]string{history.Recreate: "put", history.Revert: "put", history.Delete: "delete"}
	for _, verb := range []string{"put", "delete"} {
		for step, err := range plan.Steps() {
			if err != nil {
				return err
			} else if verbs[step.Action] == verb {
				fmt.Fprintf(out, "%s %q\n", verb, step.Key)
			}
		}
	}
	return out.Flush()
}

// listSkipped writes a line for each key that the plan skips because of a lease.
func listSkipped(w io.Writer, plan *history.Plan) error {
	if plan.Counts.Skips() == 0 {
		return nil
	}
	out := bufio.NewWriter(w)
	for step, err := range plan.Steps() {
		switch {
		case err != nil:
			return err
		case step.Action == history.SkipLease:
			fmt.Fprintf(out, "skip %q (it has a new lease)\n", step.Key)
		case step.Action == history.SkipLeased:
			fmt.Fprintf(out, "skip %q (it has or had a lease)\n", step.Key)
		}
	}
	return out.Flush()
}

// apply makes the plan's writes, and returns an error that names the keys that it could not write.
func apply(ctx context.Context, plan *history.Plan) error {
	skipped := map[history.Action][]string{}
	_, err := plan.Apply(ctx, history.ApplyOptions{
		PutLargestAlone: true,
		Skipped:         func(s history.Step) { skipped[s.Action] = append(skipped[s.Action], string(s.Key)) },
	})
	if err != nil {
		return fmt.Errorf("the prefix may be partly restored; run the command again after fixing this: %w", err)
	}
	if keys := skipped[history.SkipTooLarge]; keys != nil {
		err = fmt.Errorf("the other keys were restored, but these are too large for the cluster's --max-request-bytes: %q", keys)
	}
	if keys := skipped[history.SkipConcurrent]; keys != nil {
		err = errors.Join(err, fmt.Errorf("the other keys were restored, but a client wrote these meanwhile; run the command again to overwrite them: %q", keys))
	}
	return err
}

func (r *restoreFlags) summarize(w io.Writer, result replay.Result, counts history.Counts) error {
	verb, extra, place := "Restored", "kept", ""
	if r.dryRun {
		verb = "Would restore"
	}
	if r.toPrefix != "" {
		place = fmt.Sprintf(" as %q", r.toPrefix)
	}
	if r.deleteExtra {
		extra = "deleted"
	}
	_, err := fmt.Fprintf(w, "%s prefix %q%s from %s: %d keys written, %d unchanged, %d extra keys %s, %d keys skipped because they have a new lease.\n"+
		"At that revision the cluster had %s.\n",
		verb, r.prefix, place, describe(result), counts[history.Recreate]+counts[history.Revert], counts[history.Unchanged],
		counts[history.Delete]+counts[history.Kept], extra, counts[history.SkipLease], contents(result))
	if leased := counts[history.SkipLeased]; leased > 0 && err == nil {
		_, err = fmt.Fprintf(w, "Skipped %d keys that may be locks, elections or registrations; "+
			"--include-leased changes them too.\n", leased)
	}
	return err
}
