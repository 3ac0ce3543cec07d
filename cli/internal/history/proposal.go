package history

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/data/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// previewWrites is the number of writes that are listed before the question.
const previewWrites = 10

// proposal is a planned undo, which it shows, has confirmed and applies.
type proposal struct {
	session

	plan *history.Plan
	// heading has the sentences that say what is undone.
	heading []string
	// repeat names the same undo by its revision, because "last" and "10m" mean something else later.
	repeat string
	// needs is the revision whose state the undo reads. A compaction beyond it discards the old values.
	needs int64
	// resumes is set if "last" has turned out to mean the revision of an unfinished undo.
	resumes bool
}

func (p *proposal) execute(ctx context.Context, dryRun, yes bool) error {
	if p.cluster.Copy().GetActive() && !dryRun {
		return errors.New("nothing was changed: this cluster is a standby or the target of a migration; " +
			"run the undo on the cluster that it copies")
	}
	if p.cluster.Fenced() && !dryRun {
		return errors.New("nothing was changed: a promotion or a migration has fenced this cluster; " +
			"run the undo on the new primary")
	}
	if err := p.preview(dryRun); err != nil {
		return err
	}
	if p.plan.Counts.Writes() > p.plan.Counts[history.Delete] {
		const timeout = 3 * timing.T
		asking, cancel := context.WithTimeout(ctx, p.client.Wait(timeout))
		used, quota := p.cluster.Space(asking)
		cancel()
		fmt.Fprint(p.Stdout, p.quotaWarning(p.plan.SpaceBytes(), used, quota))
	}
	skipped := p.plan.Counts.Skips()
	if p.plan.Counts.Writes() > 0 && !dryRun {
		if err := p.confirm(ctx, yes); err != nil {
			return err
		}
		outcome, err := p.plan.Apply(ctx, history.ApplyOptions{Skipped: func(s history.Step) { writeStep(p.Stdout, s) }})
		if err != nil {
			return fmt.Errorf("%w (in %s)", p.stopped(outcome, err), p.client.Name())
		}
		p.report(ctx, outcome)
		if outcome.Counts.Writes() > 0 {
			p.client.ReportChanged(p.Stderr)
		}
		skipped += outcome.Counts.Skips()
	}
	switch {
	case skipped == 0:
		return nil
	case dryRun:
		return command.Partial("the undo would skip %s", count(skipped, "key"))
	}
	return command.Partial("the undo skipped %s", count(skipped, "key"))
}

// preview lists every key that is skipped, and the first writes or all of them.
func (p *proposal) preview(all bool) error {
	out, counts := bufio.NewWriter(p.Stdout), p.plan.Counts
	for _, sentence := range p.heading {
		fmt.Fprintln(out, sentence)
	}
	var writes, skips int64
	for step, err := range p.plan.Steps() {
		if err != nil {
			return err
		}
		if !step.Action.Writes() {
			skips++
			writeStep(out, step)
		} else if all || writes < previewWrites {
			writes++
			writeStep(out, step)
		} else if skips == counts.Skips() {
			break
		}
	}
	if more := counts.Writes() - writes; more > 0 {
		fmt.Fprintf(out, "  and %s, which --dry-run lists\n", count(more, "more key"))
	}
	verb := "will"
	if all {
		verb = "would"
	}
	switch {
	case counts.Writes() > 0:
		fmt.Fprintf(out, "The undo %s %s.\n", verb, enumerate(term{"restore", counts[history.Recreate]}, term{"revert", counts[history.Revert]},
			term{"delete", counts[history.Delete]}, term{"skip", counts.Skips()}))
	case counts.Skips() == 0:
		fmt.Fprintln(out, "There is nothing to undo: the keys are already in that state.")
	}
	if leased := counts[history.SkipLeased]; leased > 0 {
		fmt.Fprintf(out, "A key with a lease may be a lock, an election or a registration. "+
			"To change %s all the same, run the command again %s and add --include-leased.\n",
			count(leased, "such key"), p.repeat)
	}
	if p.plan.Held > 0 {
		fmt.Fprintf(out, "Warning: the undo changes %s with a live lease. "+
			"If one is a lock, a second client can take it.\n", count(p.plan.Held, "key"))
	}
	if p.plan.Leased > 0 {
		fmt.Fprintf(out, "Leases are restored too, for %s. An ended lease is granted again, and expires unless a client renews it.\n", count(p.plan.Leased, "key"))
	}
	return out.Flush()
}

// quotaWarning returns a line if the bytes that the undo needs may exceed the quota, which is 0 if it is unknown.
func (p *proposal) quotaWarning(needed, used, quota int64) string {
	if quota <= 0 || used+needed <= quota {
		return ""
	}
	size := func(n int64) string { return humanize.Bytes(uint64(n)) }
	return fmt.Sprintf("Warning: the undo may need %s, and the database already uses %s of its quota of %s. "+
		"A full database refuses the writes of all clients. Raise --quota-backend-bytes first%s.\n",
		size(needed), size(used), size(quota), p.compactionWarning())
}

// compactionWarning returns a clause against the usual remedy for a full database, unless a backup has the old values.
func (p *proposal) compactionWarning() string {
	if p.backup != nil {
		return ""
	}
	return fmt.Sprintf("; do NOT compact beyond revision %d, which would discard the values that the undo needs", p.needs)
}

var stepFormats = map[history.Action]string{
	history.Recreate:       "  restore  %s\n",
	history.Revert:         "  revert   %s\n",
	history.Delete:         "  delete   %s\n",
	history.SkipChanged:    "  skip     %s (a later revision changed it)\n",
	history.SkipLease:      "  skip     %s (it has a new lease; delete it first to restore it)\n",
	history.SkipLeased:     "  skip     %s (it has or had a lease)\n",
	history.SkipConcurrent: "  skip     %s (a client wrote it during the undo)\n",
	history.SkipTooLarge:   "  skip     %s (too large for a transaction; raise the cluster's --max-request-bytes)\n",
}

func writeStep(w io.Writer, s history.Step) { fmt.Fprintf(w, stepFormats[s.Action], showKey(s.Key)) }

func (p *proposal) confirm(ctx context.Context, yes bool) error {
	if yes {
		return nil
	}
	return progress.Confirm(ctx, p.Stderr, "Continue?",
		errors.New("the undo was not confirmed; nothing was changed"),
		command.BadInput("nothing was changed: standard input is not a terminal, so confirm the undo with --yes"))
}

func (p *proposal) report(ctx context.Context, o history.Outcome) {
	switch changed := count(o.Counts.Writes(), "key"); o.First {
	case 0:
		fmt.Fprintf(p.Stdout, "Changed %s.\n", changed)
	case o.Last:
		fmt.Fprintf(p.Stdout, "Changed %s in revision %d. To take that back, undo revision %[2]d.\n", changed, o.First)
	default:
		advice := takeBack(p.plan.Prefix, o)
		if p.plan.Grouped(ctx, o) {
			advice = fmt.Sprintf("To take all of that back, undo revision %d.", o.Last)
		}
		fmt.Fprintf(p.Stdout, "Changed %s in revisions %d to %d. %s\n", changed, o.First, o.Last, advice)
	}
	if n := o.Counts[history.Unchanged]; n > 0 {
		fmt.Fprintf(p.Stdout, "Another client, such as a second undo, made the same change to %s meanwhile.\n",
			count(n, "key"))
	}
	if o.Estimated > 0 {
		fmt.Fprintf(p.Stdout, "Granted %s again for %d s, because only a backup records the TTL.\n",
			count(o.Estimated, "ended lease"), history.EstimatedTTL)
	} else if o.Granted > 0 {
		fmt.Fprintf(p.Stdout, "Granted %s again with the old TTL.\n", count(o.Granted, "ended lease"))
	}
}

// takeBack says how to revert an undo whose revisions the cluster does not group. Its keys have
// a common prefix that may be empty.
func takeBack(prefix []byte, o history.Outcome) string {
	const text = "To take that back, run this with the same connection flags. It also reverts what other clients %s.\n  %s"
	if word, ok := shellPrefix(prefix); ok {
		return fmt.Sprintf(text, "have written under the prefix since", fmt.Sprintf("holdfast undo --prefix %s --since %d", word, o.First-1))
	}
	return fmt.Sprintf(text, "wrote in those revisions", fmt.Sprintf("for r in $(seq %d -1 %d); do holdfast undo $r --yes; done", o.Last, o.First))
}

// stopped returns the error for an undo that did not finish.
func (p *proposal) stopped(o history.Outcome, cause error) error {
	reason, changed := plain(cause).Error(), count(o.Counts.Writes(), "key")
	advice := "run the command again " + p.repeat
	switch {
	case errors.Is(cause, rpctypes.ErrGRPCNoSpace):
		advice = `raise --quota-backend-bytes (or free disk space), run "holdfast ctl alarm disarm", and ` + advice + p.compactionWarning()
	case errors.Is(cause, history.ErrReplaced):
		return fmt.Errorf("%w; the undo had changed %s by then", cause, changed)
	case denied(cause):
		advice = "run it as another user " + p.repeat + ", or limit the undo with --prefix to keys that this user may write"
	case errors.Is(cause, context.Canceled):
		reason = "interrupted"
		fallthrough
	default: // the last transaction may have taken effect
		changed = "at least " + changed
	}
	left := p.plan.Counts.Writes() - o.Handled()
	return fmt.Errorf("%s; the undo has changed %s, and has at most %s left; to finish it, %s", reason, changed, count(left, "key"), advice)
}
