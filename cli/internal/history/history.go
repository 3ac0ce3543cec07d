package history

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const historyDetails = `Lists the changes of a key, of a prefix or of all keys, newest first.
Each revision, undo, import, copy or move is one line, however many keys it changed. Deleted keys are included.

  holdfast history /app/config
  holdfast history --prefix /app/ --since 10m
  holdfast history --prefix /app/ --follow --deletions`

type historyCommand struct {
	*options

	limit             int
	format            *config.Choice
	follow, deletions bool
}

func declareHistory(f *pflag.FlagSet) connect.Action {
	const defaultLimit = 20
	h := &historyCommand{format: config.NewChoice("table", "json")}
	h.options = declareOptions(f, "since", "List only the changes after `WHEN`.")
	f.BoolVarP(&h.follow, "follow", "f", false,
		"Print each new revision as it is written, until you interrupt the command or --limit is given and reached.")
	f.BoolVar(&h.deletions, "deletions", false, "List only the changes that deleted a key.")
	command.Mark(f, command.Harmless, "follow", "deletions")
	f.String("until", "", "List only the changes up to and including `WHEN`. This selects the next page.")
	f.IntVar(&h.limit, "limit", defaultLimit, "Number of revisions on a page; 0 lists all.")
	f.VarP(h.format, "write-out", "w", "Output format. json has the keys in base64.")
	return h.run
}

// BackupLog returns "backup log", which is history with a required --from.
func BackupLog() command.Command {
	declare := func(f *pflag.FlagSet) connect.Action {
		run := declareHistory(f)
		f.Lookup("from").Usage = "The backup's `bucket`: a directory or an s3:// URL. Required."
		f.Lookup("prefix").Usage = "List only the keys with this prefix."
		return func(ctx context.Context, c connect.Console) error {
			if !f.Changed("from") {
				return command.BadInput("--from is required")
			}
			return run(ctx, c)
		}
	}
	const summary = "List when keys were changed or deleted, to find the revision to restore."
	return connect.Command(declare, command.Command{
		Name: "log", Argument: "KEY", Summary: summary,
		Details: summary + "\nThis is another name for \"holdfast history --from\"." + whenDetails,
	})
}

func (h *historyCommand) run(ctx context.Context, c connect.Console) error {
	keys, keysErr := h.keys(c.Args)
	since, sinceErr := h.when("since")
	until, untilErr := h.when("until")
	if err := cmp.Or(keysErr, sinceErr, untilErr); err != nil {
		return err
	} else if h.limit < 0 {
		return command.BadInput("--limit is %d: must not be negative", h.limit)
	} else if h.follow && (h.set.Changed("until") || h.set.Changed("from")) {
		return command.BadInput("--follow waits for the cluster's new changes, so it takes neither --until nor --from")
	}
	return h.open(ctx, c, false, func(s session) (err error) {
		q := history.Query{Keys: keys}
		if h.limit > 0 && !h.deletions {
			q.Limit = max(h.limit+1, h.limit) // one more shows whether there is another page
		}
		if q.Since, err = s.listAfter(ctx, since, q); err != nil {
			return err
		}
		if q.Until, err = s.revisionAt(ctx, until, q); err != nil {
			return err
		} else if q.Until != 0 && q.Until < q.Since {
			return errUntilBeforeSince
		}
		s.explainRevision(ctx, since, keys)
		if h.follow {
			return h.followChanges(ctx, s, q)
		}
		source, err := s.source(ctx, until)
		if err != nil {
			return err
		}
		if err := h.list(ctx, s, source, q); err != nil {
			return err
		}
		return s.noteLaterUndo(ctx, q)
	})
}

// noteLaterUndo says if the list lacks revisions because their undo ended after --until.
func (s session) noteLaterUndo(ctx context.Context, q history.Query) error {
	if q.Until == 0 || s.backup != nil {
		return nil
	}
	q.Overlapping, q.NeedsTimes, q.Limit = true, true, 1
	for change, err := range s.cluster.Changes(ctx, q) {
		if _, cut := errors.AsType[*history.CutError](err); err != nil && !cut {
			return err
		}
		if change.Revision > q.Until {
			fmt.Fprintf(s.Stderr, "The list omits an %s that was still running at revision %d. "+
				"To see it, pass --until %d.\n", undoName(change), q.Until, change.Revision)
		}
		break
	}
	return nil
}

// listAfter is revisionAt for --since. If the revision at a time is not known, the list has all changes
// that may be later.
func (s session) listAfter(ctx context.Context, at history.When, q history.Query) (int64, error) {
	revision, err := s.revisionAt(ctx, at, q)
	if cut, ok := errors.AsType[*history.CutError](err); ok {
		return cut.Oldest - 1, nil // list what is left, and end with the cut
	}
	if uncertain, ok := errors.AsType[*history.UncertainError](err); ok {
		fmt.Fprintf(s.Stderr, "The times of revisions %d to %d are uncertain, so they may be older than --since.\n",
			uncertain.Lowest+1, uncertain.Highest)
		return uncertain.Lowest, nil
	}
	if unplaced, ok := errors.AsType[*history.UnplacedError](err); ok {
		fmt.Fprintf(s.Stderr, "The times after revision %d are uncertain, so some may be older than --since.\n",
			unplaced.Lowest)
		return unplaced.Lowest, nil
	}
	if errors.Is(err, history.ErrBeforeStart) {
		fmt.Fprintf(s.Stderr, "Listing from the start, because %v.\n", err)
		return 0, nil
	}
	return revision, err
}

// revisionAt returns the revision at a point, or 0 for the present.
func (s session) revisionAt(ctx context.Context, at history.When, q history.Query) (revision int64, err error) {
	if at.Time.IsZero() {
		return at.Revision, nil
	}
	err = s.view(ctx, at, q.Keys, func(_ history.Source, state history.State) error {
		revision = state.Point().Revision
		return nil
	})
	return revision, err
}

func (h *historyCommand) selects(c history.Change) bool { return !h.deletions || c.Deleted > 0 }

func (h *historyCommand) list(ctx context.Context, s session, source history.Source, q history.Query) error {
	var end pageEnd
	if t, ok := source.(history.Timeline); ok && q.Until == 0 {
		ends := fmt.Sprintf("ends at revision %d, as of %s", t.Last, history.FormatTime(t.LastTime))
		if q.Since > t.Last {
			return fmt.Errorf("revision %d is not in the backup: timeline %d %s", q.Since, t.ID, ends)
		}
		defer fmt.Fprintf(s.Stderr, "Timeline %d of the backup %s. Later changes are not listed.\n", t.ID, ends)
	}
	out := bufio.NewWriter(s.Stdout)
	var page listing = &table{out: out, prefix: h.prefix}
	if h.format.String() == "json" {
		page = &jsonListing{list: jsonList{out: out, name: "changes"}, prefix: h.prefix}
	}
	for change, err := range source.Changes(ctx, q) {
		if cut, ok := errors.AsType[*history.CutError](err); ok {
			end.cut = cut
			break
		} else if err != nil {
			return cmp.Or(err, out.Flush())
		}
		if !h.selects(change) {
			continue
		}
		if end.listed == h.limit && h.limit > 0 {
			end.next = change.Revision
			break
		}
		if err := page.add(change); err != nil {
			return err
		}
		end.listed++
	}
	if end.listed == 0 && end.cut != nil && q.Keys.End == "" {
		var err error
		if end.compacted, err = compactedChange(ctx, source, q.Keys, end.cut); err != nil {
			return err
		}
	}
	page.finish(end)
	if err := out.Flush(); err != nil {
		return err
	}
	switch {
	case end.cut != nil && h.set.Changed("since"):
		return command.Partial("the list does not reach back to --since, because %v", end.cut)
	case end.listed == 0:
		return h.checkSelection(ctx, s.Console, source, q.Keys)
	}
	return nil
}

// compactedChange returns the revision of the last change of a key, if the key exists and that change is before a cut.
func compactedChange(
	ctx context.Context, source history.Source, key api.Range, cut *history.CutError,
) (revision int64, err error) {
	err = source.View(ctx, history.When{}, key, func(now history.State) error {
		found, err := now.Get(ctx, [][]byte{[]byte(key.Key)})
		if err == nil && found[0].GetModRevision() <= cut.Oldest {
			revision = found[0].GetModRevision()
		}
		return err
	})
	return revision, err
}
