package history

import (
	"bufio"
	"cmp"
	"fmt"
	"io"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// previewWrites is the number of writes that are listed before the question.
const previewWrites = 10

// preview lists every key that is skipped, and the first writes or, in a dry run, all of them.
func (p *proposal) preview() error {
	out, counts := bufio.NewWriter(p.text), p.plan.Counts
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
			p.writeStep(out, step)
		} else if p.dryRun || writes < previewWrites {
			writes++
			p.writeStep(out, step)
		} else if skips == counts.Skips() {
			break
		}
	}
	if more := counts.Writes() - writes; more > 0 {
		fmt.Fprintf(out, "  and %s, which --dry-run lists\n", count(more, "more key"))
	}
	p.summarize(out)
	return out.Flush()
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
	case counts.Skips() == 0:
		fmt.Fprintf(out, "There is nothing to %s: the keys are already in that state.\n", p.name)
	}
	if leased := counts[history.SkipLeased]; leased > 0 {
		fmt.Fprintf(out, "A key with a lease may be a lock, an election or a registration. "+
			"To change %s all the same, run the command %s and add --include-leased.\n",
			count(leased, "such key"), p.again())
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
		if err == nil {
			err = list.add(jsonStep{Action: p.verb(action), Key: step.Key, From: step.From, Reason: p.reason(action)})
		}
		if err != nil {
			return err
		}
	}
	list.end(fmt.Sprintf(`"dry_run":%t,"changed":%d,"skipped":%d,"first_revision":%d,"last_revision":%d`,
		p.dryRun, result.Counts.Writes(), p.plan.Counts.Skips()+result.Counts.Skips(), result.First, result.Last))
	return out.Flush()
}
