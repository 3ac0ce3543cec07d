package history

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// The numbers of deletions and of other writes that are listed before the question.
const (
	previewDeletions = 100
	previewPuts      = 10
)

// preview lists the deletions, and then the other keys. It lists every key that is skipped, and the first writes or,
// in a dry run, all of them.
func (p *proposal) preview() error {
	out, counts := bufio.NewWriter(p.text), p.plan.Counts
	for _, sentence := range p.heading {
		fmt.Fprintln(out, sentence)
	}
	deletions, puts := counts[history.Delete], counts.Writes()-counts[history.Delete]
	listedDeletions, listedPuts := deletions, puts
	if !p.dryRun {
		listedDeletions, listedPuts = min(deletions, previewDeletions), min(puts, previewPuts)
	}
	if err := p.listSteps(out, true, listedDeletions, 0); err != nil {
		return err
	}
	if more := deletions - listedDeletions; more > 0 {
		fmt.Fprintf(out, "  and %s, which --dry-run lists\n", count(more, "more deletion"))
	}
	if err := p.listSteps(out, false, listedPuts, counts.Skips()); err != nil {
		return err
	}
	if more := puts - listedPuts; more > 0 {
		fmt.Fprintf(out, "  and %s, which --dry-run lists\n", count(more, "more key"))
	}
	p.summarize(out)
	return out.Flush()
}

// listSteps lists so many of the first skips and of the first writes, which are either deletions or puts.
func (p *proposal) listSteps(out io.Writer, deletions bool, writes, skips int64) error {
	for step, err := range p.plan.Steps() {
		switch {
		case err != nil, writes+skips == 0:
			return err
		case step.Action.Skips() && skips > 0:
			skips--
			p.writeStep(out, step)
		case step.Action.Writes() && (step.Action == history.Delete) == deletions && writes > 0:
			writes--
			p.writeStep(out, step)
		}
	}
	return nil
}

// summarize writes the numbers of keys, and what the user must know about their leases.
func (p *proposal) summarize(out io.Writer) {
	counts, tense := p.plan.Counts, "will"
	if p.dryRun {
		tense = "would"
	}
	switch {
	case counts.Writes() > 0:
		var terms []term
		for _, action := range []history.Action{history.Recreate, history.Revert, history.Delete} {
			terms = append(terms, term{p.verb(action), counts[action]})
		}
		fmt.Fprintf(out, "The %s %s %s.\n", p.name, tense, enumerate(append(terms, term{"skip", counts.Skips()})...))
		if p.name == "move" {
			fmt.Fprintf(out, "It %s delete the source of each key that it writes.\n", tense)
		}
	case counts.Skips() > 0:
	case counts[history.Kept]+counts[history.Excluded] > 0:
		fmt.Fprintf(out, "There is nothing to %s.\n", p.name)
	default:
		fmt.Fprintf(out, "There is nothing to %s: the keys are already in that state.\n", p.name)
	}
	if kept := counts[history.Kept]; kept > 0 && p.isUndo() {
		fmt.Fprintf(out, "It keeps %s that did not exist then; --delete-extra deletes such keys.\n", count(kept, "key"))
	} else if kept > 0 {
		fmt.Fprintf(out, "It keeps %s, because of --only-missing.\n", count(kept, "existing key"))
	}
	if excluded := counts[history.Excluded]; excluded > 0 {
		fmt.Fprintf(out, "It leaves out %s with a lease, because of --exclude-leased.\n", count(excluded, "key"))
	}
	if leased := counts[history.SkipLeased]; leased > 0 {
		fmt.Fprintf(out, "A key with a lease may be a lock, an election or a registration. "+
			"To change %s all the same, run the command %s and add --include-leased. "+
			"With --exclude-leased, such keys do not count as skipped.\n", count(leased, "such key"), p.again())
	}
	if p.plan.Held > 0 {
		fmt.Fprintf(out, "Warning: the %s changes %s with a live lease. "+
			"If one is a lock, a second client can take it.\n", p.name, count(p.plan.Held, "key"))
	}
	if p.plan.Leased > 0 && p.isUndo() {
		fmt.Fprintf(out, "Leases are restored too, for %s. "+
			"An ended lease is granted again, and expires unless a client renews it.\n", count(p.plan.Leased, "key"))
	}
}

// verb returns the word for an action in the preview and in JSON.
func (p *proposal) verb(action history.Action) string {
	switch {
	case !action.Writes():
		return "skip"
	case action == history.Delete:
		return "delete"
	case action == history.Recreate && p.isUndo():
		return "restore"
	case action == history.Recreate:
		return "create"
	case p.isUndo():
		return "revert"
	}
	return "update"
}

// reason says why a key is skipped. It is empty for a write.
func (p *proposal) reason(action history.Action) string {
	switch action { //nolint:exhaustive // the other actions are no skips
	case history.SkipChanged:
		return "a later revision changed it"
	case history.SkipLease:
		return "it has a new lease; delete it first to " + p.verb(history.Recreate) + " it"
	case history.SkipLeased:
		return "it has or had a lease"
	case history.SkipPermanent:
		return "it was a lock or had a lease, and would never expire"
	case history.SkipMoved:
		return "it was moved here, and its source cannot be restored"
	case history.SkipConcurrent:
		return "a client wrote it during the " + p.name
	case history.SkipTooLarge:
		return "too large for a transaction; raise the cluster's --max-request-bytes"
	}
	return ""
}

func (p *proposal) writeStep(w io.Writer, s history.Step) {
	line := fmt.Sprintf("  %-8s %s", p.verb(s.Action), showKey(s.Key))
	if s.From != nil {
		line += " from " + showKey(s.From)
	}
	if reason := p.reason(s.Action); reason != "" {
		line += " (" + reason + ")"
	}
	fmt.Fprintln(w, line)
}

// jsonStep is a key in the output.
type jsonStep struct {
	Action string `json:"action"`
	Key    []byte `json:"key"`
	From   []byte `json:"from,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// writeJSON lists every key that is written or skipped. result is empty if nothing was applied.
func (p *proposal) writeJSON(result applied) error {
	out := bufio.NewWriter(p.Stdout)
	list := jsonList{out: out, name: "keys"}
	for step, err := range p.plan.Steps() {
		action := cmp.Or(result.skipped[string(step.Key)], step.Action) // no skip is the zero Action
		delete(result.skipped, string(step.Key))
		if err == nil {
			err = list.add(jsonStep{Action: p.verb(action), Key: step.Key, From: step.From, Reason: p.reason(action)})
		}
		if err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(result.skipped)) { // clients wrote these after the plan was made
		action := result.skipped[key]
		if err := list.add(jsonStep{Action: p.verb(action), Key: []byte(key), Reason: p.reason(action)}); err != nil {
			return err
		}
	}
	list.end(fmt.Sprintf(`"dry_run":%t,"changed":%d,"skipped":%d,"first_revision":%d,"last_revision":%d`,
		p.dryRun, result.Counts.Writes(), p.plan.Counts.Skips()+result.Counts.Skips(), result.First, result.Last))
	return out.Flush()
}
