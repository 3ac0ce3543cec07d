package history

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// followChanges prints the revisions after --since or the present, until it is interrupted or reaches a --limit that
// the user has given. After a compaction has overtaken it, it continues with the oldest revision that is left.
func (h *historyCommand) followChanges(ctx context.Context, s session, q history.Query) error {
	err := s.cluster.View(ctx, history.When{Revision: q.Since}, q.Keys, func(start history.State) error {
		if !h.set.Changed("since") {
			q.Since = start.Point().Revision
		}
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Stderr, "Following the changes after revision %d.\n", q.Since)
	patient, write := s.client.History(s.Logger, 0), h.lineWriter(s)
	var gap error
	for listed := 0; ; {
		for change, err := range patient.Follow(ctx, q.Keys, q.Since) {
			cut, compacted := errors.AsType[*history.CutError](err)
			switch {
			case ctx.Err() != nil:
				return gap
			case compacted:
				fmt.Fprintf(s.Stderr, "Changes up to revision %d may be missing, because %v.\n", cut.Oldest, cut)
				gap, q.Since = command.Partial("the list may lack changes, because %v", cut), cut.Oldest
			case err != nil:
				return err
			case h.selects(change):
				listed++
				if err := write(change); err != nil || listed == h.limit && h.set.Changed("limit") {
					return cmp.Or(err, gap)
				}
			}
		}
	}
}

// lineWriter returns a function that prints a change at once, as a row of the table or as a JSON object.
func (h *historyCommand) lineWriter(s session) func(history.Change) error {
	if h.format.String() == "json" {
		encoder := json.NewEncoder(s.Stdout)
		return func(c history.Change) error { return encoder.Encode(changeForJSON(c, h.prefix)) }
	}
	rows := &table{out: bufio.NewWriter(s.Stdout), prefix: h.prefix}
	return func(c history.Change) error { return cmp.Or(rows.add(c), rows.out.Flush()) }
}
