package history

import (
	"bytes"
	"context"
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
	// SkipConcurrent leaves a key that was written after the plan was made.
	SkipConcurrent
	// SkipTooLarge leaves a key whose write exceeds the cluster's request limit.
	SkipTooLarge
	// Unchanged is a key that already has the wanted state. It has no step.
	Unchanged
	// Kept is a key that Restore.KeepExtra saved from deletion. It has no step.
	Kept

	actions
)

// Writes reports whether the action changes the key.
func (a Action) Writes() bool { return a <= Delete }

// Counts has the number of keys for each action.
type Counts [actions]int64

// Writes returns the number of keys that are changed.
func (c Counts) Writes() int64 { return c[Recreate] + c[Revert] + c[Delete] }

// Skips returns the number of keys that are skipped.
func (c Counts) Skips() int64 {
	return c[SkipChanged] + c[SkipLease] + c[SkipLeased] + c[SkipConcurrent] + c[SkipTooLarge]
}

// Step is the action for one key.
type Step struct {
	Action     Action
	Key, Value []byte
	// LeaseTTL is the TTL of Lease in seconds, or 0 if it is unknown.
	Lease, LeaseTTL int64
	// ModRevision is that of the key when the plan was made, or 0 if it did not exist.
	ModRevision int64
	// From is set for a put that moves a key. The same transaction deletes From, which had the mod
	// revision FromRevision.
	From         []byte
	FromRevision int64
}

// bytes estimates the memory that a step needs in a transaction, which is more than its share of the request.
func (s Step) bytes() int {
	const overheadBytes = 256
	return 2*len(s.Key) + 2*len(s.From) + len(s.Value) + overheadBytes
}

// Plan is a list of steps that give keys of a cluster an earlier state, or that of a [Transfer]. Making it
// changes nothing.
type Plan struct {
	Counts Counts
	// Leased is the number of writes that attach a lease, and Held that of writes to keys that have one now.
	Leased, Held int64
	// Prefix is the longest common prefix of the keys that are written.
	Prefix []byte

	cluster *Cluster
	options Options
	label   *historyv1.UndoLabel
	// transfer is nil unless the plan is one.
	transfer *Transfer
	spool    spool
	// compared counts the keys, and writeBytes sums Step.bytes over the writes.
	compared, writeBytes int64
	task                 Task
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
	return &Plan{cluster: c, options: options, label: label, spool: spool{dir: options.TempDir}, task: silent{}}
}

// Close frees the plan's temporary file.
func (p *Plan) Close() { p.spool.close() }

// Steps returns the writes and the skipped keys.
func (p *Plan) Steps() iter.Seq2[Step, error] { return p.spool.steps() }

// SpaceBytes estimates how much the writes add to a database. It errs on the high side: it allows for pages
// that are partly filled, and not for compression.
func (p *Plan) SpaceBytes() int64 { return p.writeBytes + p.writeBytes/2 }

// Restore describes the return of a prefix to an earlier state.
type Restore struct {
	// The keys are written with To in place of Prefix, and without their leases if the two differ.
	Prefix, To string
	// KeepExtra keeps the keys that did not exist then.
	KeepExtra bool
	// OneKey selects only the key that equals the prefix.
	OneKey bool
}

// AddRestore adds the steps that give a prefix the state then, which must be a view of that prefix. It returns
// the point at which it read the cluster.
func (p *Plan) AddRestore(ctx context.Context, then State, r Restore) (point Point, err error) {
	defer p.endProgress()
	if r.To == r.Prefix { // a copy is no undo
		p.label.ReturnsTo = then.Point().Revision
	}
	keys := Prefix(r.To)
	if r.OneKey {
		keys = api.Range{Key: r.To}
	}
	err = p.cluster.View(ctx, When{}, keys, func(now State) error {
		point = now.Point()
		for d, err := range Compare(r.move(then.Scan(ctx)), now.Scan(ctx)) {
			if err != nil {
				return err
			}
			action := p.options.Leases.Decide(d)
			if d.Then == nil && r.KeepExtra {
				action = Kept
			}
			if err := p.add(action, d, then); err != nil {
				return err
			}
		}
		return nil
	})
	return point, err
}

func (r Restore) move(keys iter.Seq2[*mvccpb.KeyValue, error]) iter.Seq2[*mvccpb.KeyValue, error] {
	if r.To == r.Prefix {
		return keys
	}
	return func(yield func(*mvccpb.KeyValue, error) bool) {
		for kv, err := range keys {
			if err == nil {
				kv = &mvccpb.KeyValue{Key: append([]byte(r.To), kv.GetKey()[len(r.Prefix):]...), Value: kv.GetValue()}
			}
			if !yield(kv, err) {
				return
			}
		}
	}
}

// AddWrite adds the step that gives one key the state d.Then, even if it has that state. A plan of such
// steps is an ordinary write, not an undo, and ignores Options.Leases.
func (p *Plan) AddWrite(d Difference) error {
	action := Revert
	if d.Then == nil {
		action = Delete
	}
	return p.add(action, d, &clusterState{})
}

func (p *Plan) add(action Action, d Difference, then State) error {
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
	if action == Unchanged || action == Kept {
		return nil
	}
	step := Step{Action: action, Key: d.Key(), ModRevision: d.Now.GetModRevision()}
	if p.transfer != nil && p.transfer.Move && d.Then != nil {
		step.From, step.FromRevision = p.transfer.source(step.Key), d.Then.GetModRevision()
	}
	if action.Writes() {
		step.Value, step.Lease, step.LeaseTTL = d.Then.GetValue(), d.Then.GetLease(), then.LeaseTTL(d.Then.GetLease())
		if p.writeBytes += int64(step.bytes()); step.Lease != 0 {
			p.Leased++
		}
		if d.Now.GetLease() != 0 {
			p.Held++
		}
		if p.Counts.Writes() == 1 {
			p.Prefix = bytes.Clone(step.Key)
		}
		for !bytes.HasPrefix(step.Key, p.Prefix) || step.From != nil && !bytes.HasPrefix(step.From, p.Prefix) {
			p.Prefix = p.Prefix[:len(p.Prefix)-1]
		}
	}
	if p.options.Discard {
		return nil
	}
	return p.spool.add(step)
}

func (p *Plan) endProgress() {
	p.task.End()
	p.task = silent{}
}
