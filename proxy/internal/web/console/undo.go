package console

import (
	"context"
	"errors"
	"net/http"

	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

const (
	// skippedMax limits the skipped keys that a report names.
	skippedMax = 1000
	// keysPerReport is how often an undo reports its progress.
	keysPerReport = 1024
)

var skipReasons = map[history.Action]string{
	history.SkipChanged:    "changed later",
	history.SkipConcurrent: "changed later",
	history.SkipLease:      "has another lease now",
	history.SkipLeased:     "has or had a lease",
	history.SkipMoved:      "was moved here, and its source cannot be restored",
	history.SkipTooLarge:   "too large for --max-request-bytes",
}

// undoReport says what an undo has done so far or, in a preview, what it would do.
type undoReport struct {
	// Restored keys get their earlier value, and Deleted ones did not exist before. Leased counts the keys to restore
	// that have a lease. Unchanged keys already are as they were.
	Restored  int64 `json:"restored"`
	Deleted   int64 `json:"deleted"`
	Leased    int64 `json:"leased"`
	Unchanged int64 `json:"unchanged"`
	Skipped   int64 `json:"skipped"`
	// Protected counts the skipped keys that the parameter leased would include.
	Protected int64 `json:"protected"`
	// OfUndo is set if the change is itself an undo.
	OfUndo bool `json:"ofUndo,omitempty"`
	// The first of the skipped keys and, in a preview, of the changes. Only the last report has them.
	SkippedKeys []skippedKey `json:"skippedKeys,omitempty"`
	Changes     []comparison `json:"changes,omitempty"`
	// The last report has Done, or the Error that stopped the undo.
	Done  bool   `json:"done,omitempty"`
	Error string `json:"error,omitempty"`
}

type skippedKey struct {
	Key    shown  `json:"key"`
	Reason string `json:"reason"`
}

// undoer reports on a history.Plan to the browser.
type undoer struct {
	w               http.ResponseWriter
	preview, reveal bool
	plan            *history.Plan

	outcome     history.Outcome
	ofUndo      bool
	skippedKeys []skippedKey
	changes     []comparison
	// unreported is the number of keys that were compared or written since the last report.
	unreported int64
}

// undo reverts what a change did to the readable keys of a prefix; a GET only previews that. Keys with
// a lease need the parameter leased. It streams an undoReport as a JSON line now and then, and stops
// when the browser leaves.
func (c console) undo(w http.ResponseWriter, r *http.Request) {
	ctx := c.AsClient(r.Context(), r)
	checking, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	revision, ranges, err := c.revisionParameters(checking, r)
	if err != nil {
		writeError(w, err)
		return
	}
	u := &undoer{w: w, preview: r.Method != http.MethodPost, reveal: r.URL.Query().Has("reveal")}
	if !u.preview {
		select {
		case c.undoing <- struct{}{}:
			defer func() { <-c.undoing }()
		case <-checking.Done():
			writeError(w, errors.New("another undo is still running in this console"))
			return
		}
	}
	options := history.Options{Inspect: u.inspect, Discard: u.preview}
	if r.URL.Query().Has("leased") {
		options.Leases = history.IncludeLeases
	}
	past := c.past()
	u.plan = history.NewPlan(past, options)
	defer u.plan.Close()
	err = explainPast(u.run(ctx, past, ranges, revision))
	last := u.report()
	last.SkippedKeys, last.Changes = u.skippedKeys, u.changes
	last.Done, last.Error = err == nil, status.Convert(err).Message()
	_ = writeJSON(w, last) // fails only if the browser has gone
}

func (u *undoer) run(ctx context.Context, past *history.Cluster, ranges []api.Range, revision int64) error {
	parts, err := history.Find(ctx, past, ranges, revision)
	if err == nil && len(parts) > 0 {
		u.ofUndo = history.IsUndo(history.Newest(parts).Undo)
		err = u.plan.AddRevert(ctx, past, parts)
	}
	if err != nil || u.preview {
		return err
	}
	u.outcome, err = u.plan.Apply(ctx, history.ApplyOptions{
		Skipped: func(s history.Step) { u.skip(s.Key, s.Action) },
		Wrote: func(o history.Outcome) {
			written := o.Counts.Writes() - u.outcome.Counts.Writes()
			u.outcome = o
			u.advance(written)
		},
	})
	return err
}

func (u *undoer) inspect(action history.Action, d history.Difference) {
	if skipReasons[action] != "" {
		u.skip(d.Key(), action)
	} else if u.preview && action.Writes() && len(u.changes) < keysPerPreview {
		u.changes = append(u.changes, compare(d.Key(), d.Now, d.Then, u.reveal))
	}
	u.advance(1)
}

func (u *undoer) skip(key []byte, reason history.Action) {
	if len(u.skippedKeys) < skippedMax {
		u.skippedKeys = append(u.skippedKeys, skippedKey{Key: showKey(key), Reason: skipReasons[reason]})
	}
}

func (u *undoer) advance(keys int64) {
	u.unreported += keys
	if u.unreported >= keysPerReport {
		u.unreported = 0
		_ = writeJSON(u.w, u.report()) // the request's context ends if the browser has gone
	}
}

func (u *undoer) report() undoReport {
	planned, made := u.plan.Counts, u.outcome.Counts
	writes := made
	if u.preview {
		writes = planned
	}
	return undoReport{
		Restored:  writes[history.Recreate] + writes[history.Revert],
		Deleted:   writes[history.Delete],
		Leased:    u.plan.Leased,
		Unchanged: planned[history.Unchanged] + made[history.Unchanged],
		Skipped:   planned.Skips() + made.Skips(),
		Protected: planned[history.SkipLeased],
		OfUndo:    u.ofUndo,
	}
}
