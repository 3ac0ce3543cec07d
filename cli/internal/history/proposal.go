package history

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// leaseFlags are the flags that say what happens to keys with a lease.
type leaseFlags struct{ includeLeased, excludeLeased bool }

func declareLeases(f *pflag.FlagSet, includeUsage string) *leaseFlags {
	l := &leaseFlags{}
	f.BoolVar(&l.includeLeased, "include-leased", false, includeUsage)
	f.BoolVar(&l.excludeLeased, "exclude-leased", false,
		"Leave out keys with a lease, such as registrations, without counting them as skipped.")
	return l
}

func (l *leaseFlags) checkLeases() error {
	if l.includeLeased && l.excludeLeased {
		return command.BadInput("--include-leased and --exclude-leased exclude each other")
	}
	return nil
}

func (l *leaseFlags) leases() history.Leases {
	switch {
	case l.includeLeased:
		return history.IncludeLeases
	case l.excludeLeased:
		return history.ExcludeLeases
	}
	return history.SkipLeases
}

// writeFlags are the flags of the commands that write keys.
type writeFlags struct {
	*leaseFlags

	dryRun, yes bool
	format      *connect.Format
}

func declareWrites(f *pflag.FlagSet) *writeFlags {
	w := &writeFlags{leaseFlags: declareLeases(f,
		"Also change keys that have or had a lease. That can break locks, elections and registrations.")}
	f.BoolVar(&w.dryRun, "dry-run", false, "List every key that would be changed or skipped, and change nothing.")
	f.BoolVarP(&w.yes, "yes", "y", false, "Do not ask for confirmation.")
	w.format = connect.DeclareFormat(f, "simple",
		"Output format. json has the keys in base64, and moves the preview to standard error.")
	command.Mark(f, command.Harmless, "dry-run")
	return w
}

// propose returns a proposal with an empty plan. The caller must close it.
func (w *writeFlags) propose(s session, name, tempDir string) *proposal {
	s.client.Announce(s.Stderr, w.dryRun)
	p := &proposal{session: s, writeFlags: w, name: name, text: s.Stdout, tempDir: tempDir}
	p.plan = p.newPlan()
	if w.format.IsJSON() {
		p.text = s.Stderr
	}
	return p
}

// proposal is a planned undo, restore, import, copy or move, which it shows, has confirmed and applies.
type proposal struct {
	session
	*writeFlags

	// name is that of the command.
	name string
	// text gets the output that is meant for a person.
	text    io.Writer
	plan    *history.Plan
	tempDir string
	// heading has the sentences that precede the preview.
	heading []string
	// repeat names the same undo by its revision, because "last" and "10m" mean something else later.
	repeat string
	// needs is the revision whose state an undo reads. A compaction beyond it discards the old values.
	needs int64
	// resumes is set if "last" has turned out to mean the revision of an unfinished undo.
	resumes bool
	// unattended lets the command go on without --yes if there is no terminal on which to ask.
	unattended bool
}

func (p *proposal) newPlan() *history.Plan {
	options := history.Options{Leases: p.leases(), TempDir: p.tempDir, Progress: p.Reporter.StartKeys}
	return history.NewPlan(p.cluster, options)
}

func (p *proposal) close() { p.plan.Close() }

// isUndo reports whether the command returns keys to their past, as opposed to writing new ones.
func (p *proposal) isUndo() bool { return p.name == "undo" || p.name == "restore" }

// again returns the words that follow "run the command" in an advice.
func (p *proposal) again() string { return strings.TrimSpace("again " + p.repeat) }

// check returns the error with which the cluster would refuse the plan.
func (p *proposal) check(ctx context.Context) error {
	switch {
	case p.cluster.Copy().GetActive():
		return fmt.Errorf("nothing was changed: this cluster is a standby or the target of a migration; "+
			"run the %s on the cluster that it copies", p.name)
	case p.cluster.Fenced():
		return fmt.Errorf("nothing was changed: a promotion or a migration has fenced this cluster; "+
			"run the %s on the new primary", p.name)
	}
	return p.refusal(p.plan.Check(ctx))
}

// refusal adds to an error from making or checking the plan that nothing was changed, if it is about the plan's keys.
func (p *proposal) refusal(err error) error {
	_, isDenied := errors.AsType[*history.DeniedError](err)
	_, isNeighbour := errors.AsType[*history.NeighbourError](err)
	switch {
	case isDenied:
		return fmt.Errorf("nothing was changed: %w; %s", err, p.permissionAdvice())
	case isNeighbour, errors.Is(err, history.ErrOnlyLeased), errors.Is(err, history.ErrMissingSlash):
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return err
}

func (p *proposal) permissionAdvice() string {
	if !p.isUndo() {
		return "run it as a user who may read and write all of its keys"
	}
	return fmt.Sprintf("run it as another user %s, or limit the %s with --prefix to keys that this user may write",
		p.repeat, p.name)
}

// execute checks, shows and applies the plan. A dry run differs only in that it stops before the question.
func (p *proposal) execute(ctx context.Context) error {
	if err := p.check(ctx); err != nil {
		return err
	}
	if err := p.preview(); err != nil {
		return err
	}
	if err := p.checkSpace(ctx); err != nil {
		return err
	}
	var result applied
	if p.plan.Counts.Writes() > 0 && !p.dryRun {
		if err := p.confirm(ctx); err != nil {
			return err
		}
		if err := p.apply(ctx, &result); err != nil {
			return err
		}
	}
	if p.format.IsJSON() {
		if err := p.writeJSON(result); err != nil {
			return err
		}
	}
	switch skipped := p.plan.Counts.Skips() + result.Counts.Skips(); {
	case skipped == 0:
		return nil
	case p.dryRun:
		return command.Partial("the %s would skip %s", p.name, count(skipped, "key"))
	default:
		return command.Partial("the %s skipped %s", p.name, count(skipped, "key"))
	}
}

// applied is what has become of a plan's writes.
type applied struct {
	history.Outcome

	// skipped has the reason for each key whose write was not made.
	skipped map[string]history.Action
}

func (p *proposal) apply(ctx context.Context, result *applied) (err error) {
	result.skipped = map[string]history.Action{}
	result.Outcome, err = p.plan.Apply(ctx, history.ApplyOptions{Skipped: func(s history.Step) {
		result.skipped[string(s.Key)] = s.Action
		p.writeStep(p.text, s)
	}})
	if errors.Is(err, history.ErrNotAtomic) {
		return err
	} else if err != nil {
		if result.Last != 0 && !p.cluster.LabelsUndos() { // no later command can find these revisions
			fmt.Fprintf(p.text, "The %s has stopped. %s\n", p.name, takeBack(result.Outcome))
		}
		return fmt.Errorf("%w (in %s)", p.stopped(result.Outcome, err), p.client.Name())
	}
	p.report(ctx, result.Outcome)
	if result.Counts.Writes() > 0 {
		p.client.ReportChanged(p.Stderr)
	}
	return nil
}

// checkSpace returns an error if the cluster refuses puts, and warns if those of the plan may fill it.
func (p *proposal) checkSpace(ctx context.Context) error {
	if p.plan.Counts.Writes() == p.plan.Counts[history.Delete] {
		return nil
	}
	const timeout = 3 * timing.T
	ctx, cancel := context.WithTimeout(ctx, p.client.Wait(timeout))
	defer cancel()
	space := p.cluster.Space(ctx)
	if space.Alarm {
		return fmt.Errorf("nothing was changed: %w; %s", rpctypes.ErrNoSpace, p.spaceAdvice())
	}
	fmt.Fprint(p.text, p.quotaWarning(p.plan.SpaceBytes(), space.UsedBytes, space.QuotaBytes))
	return nil
}

func (p *proposal) spaceAdvice() string {
	return `raise --quota-backend-bytes (or free disk space), run "holdfast ctl alarm disarm" if the alarm ` +
		"does not clear within seconds, and run the command " + p.again() + p.compactionWarning()
}

// quotaWarning returns a line if the bytes that the plan needs may exceed the quota, which is 0 if it is unknown.
func (p *proposal) quotaWarning(needed, used, quota int64) string {
	if quota <= 0 || used+needed <= quota {
		return ""
	}
	size := func(n int64) string { return humanize.Bytes(uint64(n)) }
	return fmt.Sprintf("Warning: the %s may need %s, and the database already uses %s of its quota of %s. "+
		"A full database refuses the writes of all clients. Raise --quota-backend-bytes first%s.\n",
		p.name, size(needed), size(used), size(quota), p.compactionWarning())
}

// compactionWarning returns a clause against the usual remedy for a full database, if an undo needs the history.
func (p *proposal) compactionWarning() string {
	if p.backup != nil || !p.isUndo() {
		return ""
	}
	return fmt.Sprintf("; do NOT compact beyond revision %d, which would discard the values that the undo needs", p.needs)
}

func (p *proposal) confirm(ctx context.Context) error {
	if p.yes {
		return nil
	}
	var noTerminal error
	if !p.unattended {
		noTerminal = command.BadInput(
			"nothing was changed: standard input is not a terminal, so confirm the %s with --yes", p.name)
	}
	return progress.Confirm(ctx, p.Stderr, "Continue?",
		fmt.Errorf("the %s was not confirmed; nothing was changed", p.name), noTerminal)
}

func (p *proposal) report(ctx context.Context, o history.Outcome) {
	switch changed := count(o.Counts.Writes(), "key"); o.First {
	case 0:
		fmt.Fprintf(p.text, "Changed %s.\n", changed)
	case o.Last:
		fmt.Fprintf(p.text, "Changed %s in revision %d. To take that back, undo revision %[2]d.\n", changed, o.First)
	default:
		advice := takeBack(o)
		if p.plan.Grouped(ctx, o) {
			advice = fmt.Sprintf("To take all of that back, undo revision %d.", o.Last)
		}
		fmt.Fprintf(p.text, "Changed %s in revisions %d to %d. %s\n", changed, o.First, o.Last, advice)
	}
	if n := o.Counts[history.Unchanged]; n > 0 {
		fmt.Fprintf(p.text, "Another client, such as a second %s, made the same change to %s meanwhile.\n",
			p.name, count(n, "key"))
	}
	if n := o.Counts[history.Kept]; n > 0 {
		fmt.Fprintf(p.text, "Another client created %s meanwhile, which the %s has kept.\n", count(n, "key"), p.name)
	}
	if o.Estimated > 0 {
		fmt.Fprintf(p.text, "Granted %s again for %d s, because only a backup records the TTL.\n",
			count(o.Estimated, "ended lease"), history.EstimatedTTL)
	} else if o.Granted > 0 {
		fmt.Fprintf(p.text, "Granted %s again with the old TTL.\n", count(o.Granted, "ended lease"))
	}
}

// takeBack says how to revert a change whose revisions the cluster does not group.
func takeBack(o history.Outcome) string {
	list := history.ListOf(o.Revisions).String()
	if o.First == o.Last { // a plain revision would be refused as a part of a larger move
		list = fmt.Sprintf("%d-%[1]d", o.First)
	}
	return "To take that back, run this with the same connection flags:\n  holdfast undo " + list
}

// stopped returns the error for a plan that did not finish.
func (p *proposal) stopped(o history.Outcome, cause error) error {
	reason, changed := plain(cause).Error(), count(o.Counts.Writes(), "key")
	advice := "run the command " + p.again()
	switch {
	case errors.Is(cause, rpctypes.ErrGRPCNoSpace):
		advice = p.spaceAdvice()
	case errors.Is(cause, history.ErrReplaced):
		return fmt.Errorf("%w; the %s had changed %s by then", cause, p.name, changed)
	case denied(cause):
		advice = p.permissionAdvice()
	case errors.Is(cause, context.Canceled):
		reason = "interrupted"
		fallthrough
	default: // the last transaction may have taken effect
		changed = "at least " + changed
	}
	left := max(p.plan.Counts.Writes()-o.Handled(), 0)
	return fmt.Errorf("%s; the %s has changed %s, and has at most %s left; to finish it, %s",
		reason, p.name, changed, count(left, "key"), advice)
}
