package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/deploy/internal/history"
	"github.com/holdfastdb/holdfast/deploy/internal/subcommand"
	"github.com/holdfastdb/holdfast/services/config"
)

const historyDetails = `Lists the changes of a key, of a prefix or of all keys, newest first. Each revision is one line, however many
keys it changed. Deleted keys are included.

  holdfast history /app/config
  holdfast history --prefix /app/ --since 10m`

type historyCommand struct {
	*options

	limit  int
	format *config.Choice
}

func declareHistory(f *pflag.FlagSet) subcommand.Action {
	const defaultLimit = 20
	h := &historyCommand{options: declareOptions(f, "List only the changes after `WHEN`."), format: config.NewChoice("table", "json")}
	f.String("until", "", "List only the changes up to and including `WHEN`. This selects the next page.")
	f.IntVar(&h.limit, "limit", defaultLimit, "Number of revisions on a page; 0 lists all.")
	f.VarP(h.format, "write-out", "w", "Output format. json has the keys in base64.")
	return h.run
}

func (h *historyCommand) run(ctx context.Context, c subcommand.Console) error {
	keys, keysErr := h.keys()
	since, sinceErr := h.when("since")
	until, untilErr := h.when("until")
	if err := cmp.Or(keysErr, sinceErr, untilErr); err != nil {
		return err
	} else if h.limit < 0 {
		return subcommand.BadInput("--limit is %d: must not be negative", h.limit)
	}
	return h.open(ctx, c, false, func(s session) (err error) {
		q := history.Query{Keys: keys}
		if h.limit > 0 {
			q.Limit = max(h.limit+1, h.limit) // one more shows whether there is another page
		}
		q.Since, err = s.revisionAt(ctx, since, q)
		if cut, ok := errors.AsType[*history.CutError](err); ok {
			q.Since, err = cut.Oldest-1, nil // list what is left, and end with the cut
		}
		if err != nil {
			return err
		}
		if q.Until, err = s.revisionAt(ctx, until, q); err != nil {
			return err
		} else if q.Until != 0 && q.Until < q.Since {
			return errUntilBeforeSince
		}
		s.explainRevision(ctx, since, keys)
		return h.list(ctx, s, q)
	})
}

// revisionAt returns the revision at a point, or 0 for the present.
func (s session) revisionAt(ctx context.Context, at history.When, q history.Query) (revision int64, err error) {
	if at.Time.IsZero() {
		return at.Revision, nil
	}
	err = s.view(ctx, at, q.Keys, func(state history.State) error {
		revision = state.Point().Revision
		return nil
	})
	return revision, err
}

func (h *historyCommand) list(ctx context.Context, s session, q history.Query) error {
	out := bufio.NewWriter(s.Stdout)
	var page listing = &table{out: out, prefix: h.prefix}
	if h.format.String() == "json" {
		page = &jsonListing{out: out, prefix: h.prefix}
	}
	var end pageEnd
	for change, err := range s.source.Changes(ctx, q) {
		if cut, ok := errors.AsType[*history.CutError](err); ok {
			end.cut = cut
			break
		} else if err != nil {
			return cmp.Or(err, out.Flush())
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
	page.finish(end)
	err := out.Flush()
	if end.listed == 0 {
		h.hintAtPrefix(s.Console)
	}
	return err
}
