package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/deploy/internal/history"
	"github.com/holdfastdb/holdfast/deploy/internal/subcommand"
	"github.com/holdfastdb/holdfast/services/access"
)

const undoDetails = `Reverts one revision, or returns a key or prefix to an earlier state, with ordinary new writes. It shows what it
will do and asks first. Exits with 4 if it skipped keys, which it lists.

  holdfast undo 42                            Revert revision 42, except for keys that have changed since
  holdfast undo last --prefix /app/           Revert the newest revision that changed a key under /app/
  holdfast undo --prefix /app/ --since 10m    Revert everything under /app/, and delete the keys that are newer
  holdfast undo /app/config --since 10m       The same for one key`

type undoCommand struct {
	*options

	dryRun, yes bool
}

func declareUndo(f *pflag.FlagSet) subcommand.Action {
	u := &undoCommand{options: declareOptions(f, "Return --prefix to its state at `WHEN`.")}
	f.BoolVar(&u.dryRun, "dry-run", false, "List every key that would be changed or skipped, and change nothing.")
	f.BoolVarP(&u.yes, "yes", "y", false, "Do not ask for confirmation.")
	return u.run
}

// check validates the flags. It returns the revision to revert, which is 0 for the last one and with --since.
func (u *undoCommand) check() (revision int64, _ error) {
	argument, hasArgument := u.set.Arg(0), u.set.NArg() > 0
	revision, err := strconv.ParseInt(argument, 10, 64)
	isRevision := err == nil || argument == "last"
	switch since := u.set.Changed("since"); {
	case u.set.Changed("prefix") && u.prefix == "":
		return 0, subcommand.BadInput("--prefix must not be empty")
	case since && isRevision, !since && !hasArgument:
		return 0, subcommand.BadInput(`pass either a revision or "last", or --since with a key or --prefix; "holdfast history" lists the revisions`)
	case since && u.prefix == "" && !hasArgument:
		return 0, subcommand.BadInput("--since needs --prefix or a key")
	case since, argument == "last":
		return 0, nil
	case err != nil || revision < 1:
		return 0, subcommand.BadInput(`the revision is %q: must be a positive number or "last"; for a time, use --prefix with --since; for a key, add --since`, argument)
	}
	return revision, nil
}

func (u *undoCommand) run(ctx context.Context, c subcommand.Console) error {
	revision, err := u.check()
	if err != nil {
		return err
	}
	keys, keysErr := u.keys()
	since, err := u.when("since")
	if u.set.Changed("since") { // otherwise the argument is a revision
		err = cmp.Or(keysErr, err)
	}
	if err != nil {
		return err
	}
	return u.open(ctx, c, true, func(s session) error {
		p := &proposal{session: s, plan: history.NewPlan(s.cluster, c.Reporter, u.tempDir)}
		defer p.plan.Close()
		if u.set.Changed("since") {
			err = u.planRestore(ctx, p, keys, since)
		} else {
			err = u.planRevert(ctx, p, revision)
		}
		if _, cut := errors.AsType[*history.CutError](err); cut {
			return fmt.Errorf("nothing was changed: %w", err)
		} else if err != nil {
			return err
		}
		return p.execute(ctx, u.dryRun, u.yes)
	})
}

func (u *undoCommand) planRestore(ctx context.Context, p *proposal, keys access.Range, since history.When) error {
	name, oneKey := cmp.Or(u.prefix, keys.Key), u.prefix == ""
	subject := showKey([]byte(name))
	if !oneKey {
		subject = "the keys under " + subject
	}
	p.explainRevision(ctx, since, keys)
	return p.view(ctx, since, keys, func(then history.State) error {
		now, err := p.plan.AddRestore(ctx, then, history.Restore{Prefix: name, To: name, OneKey: oneKey})
		p.needs = then.Point().Revision
		p.heading = []string{fmt.Sprintf("Returning %s to revision %d.", subject, p.needs)}
		p.repeat = fmt.Sprint("with --since ", p.needs)
		p.noteClusters(then.Point().ClusterID, now.ClusterID)
		if err == nil && p.plan.Counts == (history.Counts{}) {
			u.hintAtPrefix(p.Console)
		}
		return err
	})
}

// part is what a revision did to a range of keys.
type part struct {
	keys   access.Range
	change history.Change
}

func (u *undoCommand) planRevert(ctx context.Context, p *proposal, revision int64) error {
	parts, err := u.findCurrent(ctx, p.session, access.Ranges{history.Prefix(u.prefix)}, revision)
	if denied(err) && u.prefix == "" {
		var readable access.Ranges
		if readable, err = p.cluster.Readable(ctx); err == nil {
			parts, err = u.findCurrent(ctx, p.session, readable, revision)
			p.heading = append(p.heading, "Only the keys that this user may read are considered.")
		}
	}
	if err != nil {
		return err
	}
	var from, to uint64
	for _, part := range parts {
		if from, to, err = p.plan.AddRevert(ctx, p.source, part.keys, part.change); err != nil {
			return err
		}
		at := ""
		if !part.change.Time.At.IsZero() {
			at = " at " + history.FormatTime(part.change.Time.At)
		}
		p.heading = append(p.heading, fmt.Sprintf("Revision %d %s%s.", part.change.Revision, describe(part.change, u.prefix), at))
		p.repeat, p.needs = fmt.Sprint("with revision ", part.change.Revision), part.change.Revision-1
	}
	p.noteClusters(from, to)
	return nil
}

// findCurrent is find, but refuses a backup's last revision if the cluster has, or may have had, a newer one.
func (u *undoCommand) findCurrent(ctx context.Context, s session, ranges access.Ranges, revision int64) ([]part, error) {
	parts, err := u.find(ctx, s.source, ranges, revision)
	if err != nil || revision != 0 || !s.readsBackup() {
		return parts, err
	}
	last := parts[0].change.Revision
	const refusal = `"last" is revision %d in the backup, but %s; pass the revision that you mean`
	for _, keys := range ranges {
		newest, err := newestRevision(ctx, s.cluster, keys)
		if cut, ok := errors.AsType[*history.CutError](err); ok {
			// The backup must cover what the cluster has compacted.
			if newest, err = newestRevision(ctx, s.source, history.Prefix("")); err == nil && newest < cut.Oldest {
				return nil, fmt.Errorf(refusal, last, fmt.Sprintf("the cluster has compacted newer changes, up to revision %d", cut.Oldest))
			}
		} else if newest > last {
			return nil, fmt.Errorf(refusal, last, fmt.Sprintf("revision %d in the cluster", newest))
		}
		if err != nil {
			return nil, err
		}
	}
	return parts, nil
}

// newestRevision returns the last revision that changed one of the keys, or 0 if none did.
func newestRevision(ctx context.Context, source history.Source, keys access.Range) (int64, error) {
	for change, err := range source.Changes(ctx, history.Query{Keys: keys, Limit: 1}) {
		return change.Revision, err
	}
	return 0, nil
}

// find returns what a revision did to each range that it changed. Revision 0 is the last one that changed any.
func (u *undoCommand) find(ctx context.Context, source history.Source, ranges access.Ranges, revision int64) (parts []part, _ error) {
	var cut error
	for _, keys := range ranges {
		for change, err := range source.Changes(ctx, history.Query{Keys: keys, Since: max(revision-1, 0), Until: revision, Limit: 1}) {
			switch _, isCut := errors.AsType[*history.CutError](err); {
			case isCut:
				cut = err
			case err != nil:
				return nil, err
			case len(parts) == 0 || change.Revision > parts[0].change.Revision:
				parts = []part{{keys, change}}
			case change.Revision == parts[0].change.Revision:
				parts = append(parts, part{keys, change})
			}
			break
		}
	}
	scope := "that this user may read"
	if u.prefix != "" {
		scope = "under " + showKey([]byte(u.prefix))
	}
	switch {
	case len(parts) > 0:
		return parts, nil
	case cut != nil:
		return nil, cut
	case revision == 0:
		return nil, fmt.Errorf("no revision has changed a key %s", scope)
	}
	return nil, fmt.Errorf("revision %d changed no key %s", revision, scope)
}
