package history

import (
	"iter"
	"math/rand/v2"

	"go.etcd.io/etcd/api/v3/mvccpb"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// Action is what a plan does with a key.
type Action uint8

// The actions. The first three are writes.
const (
	// Recreate puts back a key that does not exist now.
	Recreate Action = iota
	// Revert gives a key its earlier value and lease.
	Revert
	// Delete deletes a key that did not exist then.
	Delete
	// SkipChanged leaves a key that is no longer as the change that is undone left it.
	SkipChanged
	// SkipLease leaves a key that had a lease and has another one now. Its client renews only the new one.
	SkipLease
	// SkipLeased leaves a key that may be a lock, an election or a registration; see [Leases].
	SkipLeased
	// SkipPermanent leaves out a key of a file that had a lease or was a lock, because it would never expire.
	SkipPermanent
	// SkipMoved leaves the destination of a move whose source cannot be restored, because it has the only copy.
	SkipMoved
	// SkipConcurrent leaves a key that was written after the plan was made.
	SkipConcurrent
	// SkipTooLarge leaves a key whose write exceeds the cluster's request limit.
	SkipTooLarge
	// Unchanged is a key that already has the wanted state. It has no step.
	Unchanged
	// Kept is a key that Restore.KeepExtra or Transfer.OnlyMissing leaves as it is. It has no step.
	Kept
	// Excluded is a key that ExcludeLeases leaves as it is. It has no step.
	Excluded

	actions
)

// Writes reports whether the action changes the key.
func (a Action) Writes() bool { return a <= Delete }

// Skips reports whether the action leaves a key in another state than the user has asked for.
func (a Action) Skips() bool { return a > Delete && a < Unchanged }

// Counts has the number of keys for each action.
type Counts [actions]int64

// Writes returns the number of keys that are changed.
func (c Counts) Writes() int64 { return c[Recreate] + c[Revert] + c[Delete] }

// Skips returns the number of keys that are skipped.
func (c Counts) Skips() (total int64) {
	for action, keys := range c {
		if Action(action).Skips() {
			total += keys
		}
	}
	return total
}

// Step is the action for one key.
type Step struct {
	Action     Action
	Key, Value []byte
	// LeaseTTL is the TTL of Lease in seconds, or 0 if it is unknown.
	Lease, LeaseTTL int64
	// ModRevision is that of the key when the plan was made, or 0 if it did not exist.
	ModRevision int64
	// From is the key that a move deletes when it writes this one. Only [Plan.Steps] and ApplyOptions.Skipped set it.
	From []byte
	// With is the other half of a move or of its undo. One transaction makes both writes, or neither. It is exported
	// for the spool's encoding, and is nil in the steps that callers get.
	With *Step
}

// bytes estimates the memory that a step needs in a transaction, which is more than its share of the request.
func (s Step) bytes() int {
	const overheadBytes = 256
	size := 2*len(s.Key) + len(s.Value) + overheadBytes
	if s.With != nil {
		size += 2*len(s.With.Key) + len(s.With.Value)
	}
	return size
}

// halves returns the step, followed by its other half if it has one.
func (s Step) halves() []Step {
	if s.With == nil {
		return []Step{s}
	}
	return []Step{s, *s.With}
}

// skipped returns the step with a reason not to make it as the action of both halves.
func (s Step) skipped(reason Action) Step {
	s.Action = reason
	if s.With != nil {
		s.With = new(s.With.skipped(reason))
	}
	return s
}

// Plan is a list of steps that give keys of a cluster an earlier state, or that of a [Transfer]. Making it
// changes nothing.
type Plan struct {
	Counts Counts
	// Leased is the number of writes that attach a lease, and Held that of writes to keys that have one now.
	Leased, Held int64

	cluster *Cluster
	options Options
	label   *historyv1.UndoLabel
	// transfer is nil unless the plan is one.
	transfer *Transfer
	spool    spool
	// settled has the wanted keys that need no write, each with a fingerprint as its value.
	settled spool
	// compared counts the keys, and writeBytes sums Step.bytes over the writes.
	compared, writeBytes int64
	task                 Task
	// largest is the write with the most bytes. The cluster refuses those with tooLargeBytes or more, unless that is 0.
	largest       Step
	tooLargeBytes int
	// revision is the one at which a restore or a transfer has read the cluster.
	revision int64
	// swept has the ranges in which the plan leaves no other keys than the wanted ones.
	swept []api.Range
}

// Options are the settings of a [Plan].
type Options struct {
	Leases Leases
	// TempDir is where a large plan is kept. Empty means the system's directory.
	TempDir string
	// Progress, if set, starts the report of a long step, which has so many keys or, for 0, an unknown number.
	Progress func(step string, keys int64) Task
	// Inspect, if set, is called with the action for each key.
	Inspect func(Action, Difference)
	// Discard keeps no steps, for a preview that uses Inspect.
	Discard bool
}

// Task reports the progress of a step.
type Task interface {
	Add(keys int64)
	End()
}

// silent is a Task that reports nothing.
type silent struct{}

func (silent) Add(int64) {}
func (silent) End()      {}

// NewPlan returns an empty plan for a cluster, which the caller must close.
func NewPlan(c *Cluster, options Options) *Plan {
	if options.Progress == nil {
		options.Progress = func(string, int64) Task { return silent{} }
	}
	label := &historyv1.UndoLabel{Id: rand.Uint64() | 1, Progress: &historyv1.UndoProgress{}}
	return &Plan{
		cluster: c, options: options, label: label, task: silent{},
		spool: spool{dir: options.TempDir}, settled: spool{dir: options.TempDir},
	}
}

// Close frees the plan's temporary files.
func (p *Plan) Close() {
	p.spool.close()
	p.settled.close()
}

// Revision returns the revision at which a restore or a transfer has read the cluster.
func (p *Plan) Revision() int64 { return p.revision }

// Steps returns the writes and the skipped keys.
func (p *Plan) Steps() iter.Seq2[Step, error] {
	return Sequence(func(emit func(Step) bool) error {
		for stored, err := range p.stored() {
			if err != nil {
				return err
			}
			for _, step := range p.listed(stored) {
				if !emit(step) {
					return nil
				}
			}
		}
		return nil
	})
}

// stored returns the steps as they are applied, each with its other half.
func (p *Plan) stored() iter.Seq2[Step, error] {
	return func(yield func(Step, error) bool) {
		for step, err := range p.spool.steps() {
			if step.Action.Writes() && p.tooLargeBytes > 0 && step.bytes() >= p.tooLargeBytes {
				step = step.skipped(SkipTooLarge)
			}
			if !yield(step, err) {
				return
			}
		}
	}
}

// listed returns a stored step as it is shown and counted: as one key for a move, and otherwise as each half.
func (p *Plan) listed(step Step) []Step {
	if step.With != nil && p.transfer != nil {
		step.From, step.With = step.With.Key, nil
	}
	steps := step.halves()
	steps[0].With = nil
	return steps
}

// SpaceBytes estimates how much the writes add to a database. It errs on the high side: it allows for pages
// that are partly filled, and not for compression.
func (p *Plan) SpaceBytes() int64 { return p.writeBytes + p.writeBytes/2 }

// AddWrite adds the step that gives one key the state d.Then, even if it has that state. A plan of such
// steps is an ordinary write, not an undo, and ignores Options.Leases.
func (p *Plan) AddWrite(d Difference) error {
	action := Revert
	if d.Then == nil {
		action = Delete
	}
	return p.store(p.count(action, d, 0))
}

// count records the action for a key, and returns its step. leaseTTL is that of the lease of d.Then.
func (p *Plan) count(action Action, d Difference, leaseTTL int64) Step {
	const quietKeys = 20_000 // fewer are compared too quickly for a progress bar
	p.compared++
	p.task.Add(1)
	if p.compared == quietKeys {
		p.task = p.options.Progress("comparing", 0)
		p.task.Add(quietKeys)
	}
	p.Counts[action]++
	if p.options.Inspect != nil {
		p.options.Inspect(action, d)
	}
	step := Step{Action: action, Key: d.Key(), ModRevision: d.Now.GetModRevision()}
	if action.Writes() {
		step.Value, step.Lease, step.LeaseTTL = d.Then.GetValue(), d.Then.GetLease(), leaseTTL
		if step.Lease != 0 {
			p.Leased++
		}
		if d.Now.GetLease() != 0 {
			p.Held++
		}
	}
	settled := d.Then != nil && (action == Unchanged || action == Kept)
	if settled && !p.options.Discard && !p.excludes(d.Now) {
		step.Value = fingerprint(d.Now)
	}
	return step
}

// excludes reports whether a key, which may be nil, does not count because of its lease.
func (p *Plan) excludes(kv *mvccpb.KeyValue) bool {
	return p.options.Leases == ExcludeLeases && kv.GetLease() != 0
}

// store appends a step to the plan, if it is a write, a skip or a settled key.
func (p *Plan) store(step Step) error {
	if !step.Action.Writes() && step.Value != nil {
		return p.settled.add(step)
	}
	if step.Action.Writes() {
		p.writeBytes += int64(step.bytes())
		if step.bytes() > p.largest.bytes() {
			p.largest = step
		}
	}
	if p.options.Discard || !step.Action.Writes() && !step.Action.Skips() {
		return nil
	}
	return p.spool.add(step)
}

func (p *Plan) endProgress() {
	p.task.End()
	p.task = silent{}
}
