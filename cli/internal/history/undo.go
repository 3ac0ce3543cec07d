package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const undoDetails = `Reverts one revision, or returns a key or prefix to an earlier state, with ordinary new writes. It shows what it
will do and asks first. Exits with 4 if it skipped keys, which it lists. It skips keys with a lease,
such as locks, unless you pass --include-leased. It knows only keys, not users, roles or members.

  holdfast undo 42                            Revert revision 42, except for keys that have another value by now
  holdfast undo 42-44,47                      Revert those revisions, such as the transactions of a large move on etcd
  holdfast undo last --prefix /app/           Revert the newest revision that changed a key under /app/
  holdfast undo --prefix /app/ --since 10m    Revert everything under /app/, and delete the keys that are newer
  holdfast undo /app/config --since 10m       The same for one key`

type undoCommand struct {
	*options
	*writeFlags

	// list is nil unless the argument is a list of revisions.
	list history.List
}

func declareUndo(f *pflag.FlagSet) connect.Action {
	u := &undoCommand{writeFlags: declareWrites(f)}
	u.options = declareOptions(f, "since", "Return --prefix to its state at `WHEN`.")
	command.NotKeys(f, `^(last|\d+)$`)
	return u.run
}

// check validates the flags. It returns the revision to revert, which is 0 for the last one, for a list
// and with --since.
func (u *undoCommand) check(args []string) (revision int64, _ error) {
	argument, hasArgument := "", len(args) > 0
	if hasArgument {
		argument = args[0]
	}
	revision, err := strconv.ParseInt(argument, 10, 64)
	isRevision := err == nil || argument == "last"
	list, isList := history.ParseList(argument)
	switch since := u.set.Changed("since"); {
	case u.set.Changed("prefix") && u.prefix == "":
		return 0, command.BadInput("--prefix must not be empty")
	case since && isRevision, !since && !hasArgument:
		return 0, command.BadInput(`pass either a revision or "last", or --since with a key or --prefix; ` +
			`"holdfast history" lists the revisions`)
	case since && u.prefix == "" && !hasArgument:
		return 0, command.BadInput("--since needs --prefix or a key")
	case since, argument == "last":
		return 0, nil
	case isList && !isRevision && u.set.Changed("from"):
		return 0, command.BadInput("a list of revisions excludes --from: undo them one at a time, the newest first")
	case isList && !isRevision:
		u.list = list
		return 0, nil
	case err != nil || revision < 1:
		return 0, command.BadInput(`the revision is %q: must be a positive number, "last", or an ascending list `+
			`such as 7-9,12; for a time, use --prefix with --since; for a key, add --since`, argument)
	}
	return revision, nil
}

func (u *undoCommand) run(ctx context.Context, c connect.Console) error {
	revision, err := u.check(c.Args)
	if err := cmp.Or(err, u.checkLeases()); err != nil {
		return err
	}
	keys, keysErr := u.keys(c.Args)
	since, err := u.when("since")
	if u.set.Changed("since") { // otherwise the argument is a revision
		err = cmp.Or(keysErr, err)
	}
	if err != nil {
		return err
	}
	return u.open(ctx, c, true, func(s session) error {
		p := u.propose(s, "undo", u.tempDir)
		defer p.close()
		if u.set.Changed("since") {
			err = u.planRestore(ctx, p, keys, since)
		} else {
			err = u.planRevert(ctx, p, revision)
		}
		if _, cut := errors.AsType[*history.CutError](err); cut || errors.Is(err, history.ErrBeforeStart) {
			return fmt.Errorf("nothing was changed: %w", err)
		} else if err != nil {
			return p.refusal(err)
		}
		return p.execute(ctx)
	})
}

func (u *undoCommand) planRestore(ctx context.Context, p *proposal, keys api.Range, since history.When) error {
	name, oneKey := cmp.Or(u.prefix, keys.Key), u.prefix == ""
	subject := showKey([]byte(name))
	if !oneKey {
		subject = "the keys under " + subject
	}
	p.explainRevision(ctx, since, keys)
	return p.view(ctx, since, keys, func(source history.Source, then history.State) error {
		p.needs = then.Point().Revision
		p.heading = []string{fmt.Sprintf("Returning %s to revision %d.", subject, p.needs)}
		p.repeat = fmt.Sprint("with --since ", p.needs)
		if err := p.prove(ctx, source, keys, then.Point()); err != nil {
			return err
		}
		if err := p.plan.AddRestore(ctx, then, history.Restore{Prefix: name, OneKey: oneKey}); err != nil {
			return err
		}
		if p.plan.Counts == (history.Counts{}) {
			switch err := p.cluster.CheckExisted(ctx, keys, source, p.needs); {
			case errors.Is(err, history.ErrNoMatch):
				u.hintAtPrefix(p.Console)
				return fmt.Errorf("nothing was changed: %w %s, at revision %d or since; check the key or --prefix",
					err, showKey([]byte(name)), p.needs)
			case err != nil:
				return err
			}
		}
		switch {
		case since.WholeSecond:
			return p.checkSecond(ctx, source, keys, then.Point())
		case since.Ago == 0:
			return checkInstant(ctx, source, keys, then.Point())
		}
		return nil
	})
}

// checkSecond names the changes that are kept because they were made in the second of --since. It
// returns an error if nothing is left to undo without them, because the user has meant one of them.
func (p *proposal) checkSecond(ctx context.Context, source history.Source, keys api.Range, at history.Point) error {
	var first, last int64
	for change, err := range source.Changes(ctx, history.Query{Keys: keys, Until: at.Revision}) {
		if _, cut := errors.AsType[*history.CutError](err); err != nil && !cut {
			return err
		}
		if change.Time.At.Before(at.Time) {
			break
		}
		first, last = change.Revisions()[0], max(last, change.Revision)
	}
	if last == 0 {
		return nil
	}
	kept := fmt.Sprintf("time includes revision %d, which was written in that second; "+
		"to undo it too, pass --since %d", last, last-1)
	if first != last {
		kept = fmt.Sprintf("time includes revisions %d to %d, which were written in that second; "+
			"to undo one of them too, pass the revision before it as --since", first, last)
	}
	p.heading = append(p.heading, "That "+kept+".")
	if p.plan.Counts.Writes()+p.plan.Counts.Skips() > 0 {
		return nil
	}
	for _, err := range source.Changes(ctx, history.Query{Keys: keys, Since: at.Revision, Limit: 1}) {
		return err // the later changes have been undone already
	}
	return errors.New("nothing was changed, because the keys have no later change: that " + kept)
}

// checkInstant returns an error if the source cannot say whether a change of the keys preceded a time.
func checkInstant(ctx context.Context, source history.Source, keys api.Range, at history.Point) error {
	if at.SameSecond == 0 {
		return nil
	}
	q := history.Query{Keys: keys, Since: at.Revision, Until: at.Revision + at.SameSecond, Limit: 1, Overlapping: true}
	for _, err := range source.Changes(ctx, q) {
		return cmp.Or[error](err, &history.UncertainError{Time: at.Time, Lowest: q.Since, Highest: q.Until})
	}
	return nil
}
