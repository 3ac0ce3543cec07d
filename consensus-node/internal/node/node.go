package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/changelog"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Waiting tracks the callers that wait for command outcomes on this node.
type Waiting interface {
	// Waits reports whether a caller waits for the command's outcome.
	Waits(id uint64) bool
	// Resolve delivers an outcome.
	Resolve(outcome apply.Outcome)
	// Applied is called with the term of an applied entry, after Resolve for it and all earlier entries.
	Applied(term uint64)
	// Jumped is called when a snapshot has replaced the state. Outcomes up to index will not arrive.
	Jumped(index uint64)
}

// Raft is the part of the Raft loop that the node uses.
type Raft interface {
	// ReadIndex returns an index that covers every write acknowledged before the call.
	ReadIndex(ctx context.Context) (uint64, error)
	// ApplyConfChange applies an accepted membership change to Raft.
	ApplyConfChange(cc raftpb.ConfChangeI) (*raftpb.ConfState, error)
}

// Config holds a node's dependencies and settings.
type Config struct {
	Machine *apply.Machine
	Store   Store
	Raft    Raft
	Ring    *outbox.Ring
	Waiting Waiting
	// Views, if set, is where the node publishes its read snapshots.
	Views *Views
	// Changed is called after the member list, the lease-service membership, an alarm or the auth version
	// changes. It must not block.
	Changed func()
	// Observer, if set, records metrics. Slow, if also set, logs commands that take long to apply.
	Observer Observer
	Slow     *logging.SlowLog
	// Name is the member's name, and TraceOf returns a context with the trace of a command. Both are
	// for the lines of Slow. TraceOf may be nil.
	Name    string
	TraceOf func(*journalv1.Command) context.Context
	// Log, if set, receives a line for each alarm that is raised or cleared, and for each finished compaction.
	Log *slog.Logger
	// CompactBatch limits the keys and revisions of one compaction step, and CompactSleep is the pause
	// between steps. 0 means the default; a negative CompactSleep means no pause.
	CompactBatch int
	CompactSleep time.Duration
	// DeletionBytesMax, if not 0, is the memory from which deletions are committed before the next entry is
	// applied. Several large leases that expire together would otherwise exceed the memory limit.
	DeletionBytesMax int64
	// Busy reports whether compaction should yield because the store is busy. Nil means never.
	Busy func() bool
	// Full reports whether compaction must wait, however far behind it is, because a step would block
	// in the store and delay all entries. Nil means never.
	Full func() bool
}

// Node is the state machine of a member. Only the Raft loop calls Apply and InstallSnapshot; the other
// methods are safe for concurrent use.
type Node struct {
	*Views
	// Changelog holds recent lease and auth changes, for backups. It is updated before a read snapshot is
	// published, so it is never behind one.
	Changelog   changelog.Log
	RunningHash RunningHash
	Times       Times
	Undos       Undos
	WriteIDs    WriteIDs

	cfg    Config
	joined atomic.Bool

	// mu serializes changes to the machine and the store: entries, compaction steps and snapshots.
	mu      sync.Mutex
	machine *apply.Machine
	// broken is set once Apply or InstallSnapshot has failed. The machine may hold part of an entry,
	// which must not reach the store or readers before the process exits.
	broken bool
	// loggedAlarms are the alarms that the log shows as raised; mu guards them.
	loggedAlarms apply.Alarms

	applied progress
	// revisions and leases track the KV revision and the lease sequence for waiting readers.
	revisions, leases progress
	refresh           chan struct{}
	compact           chan struct{}
	// nextStep is the earliest time of the next compaction step. Only Run uses it.
	nextStep time.Time
	// stepped is the applied index at the last compaction step; mu guards it.
	stepped uint64
	// waits counts the consecutive compaction steps postponed because the store was busy or full; mu guards
	// it.
	waits int
	// behind is the compaction backlog in CompactBatch units: the work that writes have added during the
	// current compaction, minus the work of its steps; mu guards it.
	behind int
	// written counts the revisions since the last compaction step; mu guards it.
	written int
	// awaitingCompaction counts the callers in AwaitCompacted, for whom compaction takes full steps.
	awaitingCompaction atomic.Int64
	// compacting and commandBegan are for the Observer; mu guards them.
	compacting   compaction
	commandBegan time.Time
	// compacted advances to a compact revision once its physical compaction is done.
	compacted progress
	hashes    compactionHashes
}

// New returns a node with the state of cfg.Machine and cfg.Store, and publishes its first view.
func New(cfg Config) (*Node, error) {
	n := &Node{
		Views: cmp.Or(cfg.Views, &Views{}), cfg: cfg, refresh: make(chan struct{}, 1), compact: make(chan struct{}, 1),
	}
	n.cfg.Machine = nil // so that it is freed when a snapshot replaces it
	n.cfg.setDefaults()
	if err := n.adopt(cfg.Machine); err != nil {
		return nil, err
	}
	n.advance(n.machine.View())
	await.Notify(n.compact)
	return n, nil
}

// adopt takes a machine that was restored from the store, loads the store's other records and publishes
// the state. The caller holds mu, or is New.
func (n *Node) adopt(machine *apply.Machine) error {
	if err := n.RunningHash.load(n.cfg.Store, machine.View()); err != nil {
		return err
	}
	if err := errors.Join(n.Times.load(n.cfg.Store), n.Undos.load(n.cfg.Store)); err != nil {
		return err
	}
	n.attach(machine)
	n.machine, n.compacting = machine, compaction{}
	n.logAlarms()
	n.Changelog.Reset(machine.View(), host.Now())
	return n.publish()
}

// Run performs compaction steps and refreshes the published view until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	defer n.hashes.enable()()
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.refresh:
			if err := n.refreshView(); err != nil {
				return err
			}
		case <-n.compact:
			pause.Reset(n.compactWait())
		case <-pause.C:
			if err := n.compactStep(); err != nil {
				return err
			}
		}
	}
}

// Step does one unit of Run's work and reports whether there was any. The simulation calls it instead
// of Run.
func (n *Node) Step() (bool, error) {
	select {
	case <-n.refresh:
		return true, n.refreshView()
	default:
	}
	select {
	case <-n.compact:
		return true, n.compactStep()
	default:
		return false, nil
	}
}

// refreshView publishes a new read snapshot on the store's latest commit, so that the old bbolt transaction
// can close and its pages can be reused.
func (n *Node) refreshView() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.broken {
		return nil
	}
	return n.publish()
}

// Refresh asks Run to publish a new read snapshot on the store's latest commit, so that the old one stops
// pinning freed pages. It does not block.
func (n *Node) Refresh() { await.Notify(n.refresh) }

// SetCurrent sets whether the node applies entries as they are committed, and not from a backlog.
func (n *Node) SetCurrent(current bool) {
	n.Changelog.SetCurrent(current)
	n.Times.setCurrent(current)
}

// Apply applies committed entries in order. It must not be called again after an error.
func (n *Node) Apply(entries []*raftpb.Entry) (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	defer func() { n.broken = err != nil }()
	_, compact := n.Revisions()
	current := round{node: n}
	for _, entry := range entries {
		if err := current.apply(entry); err != nil {
			return fmt.Errorf("applying entry %d: %w", entry.GetIndex(), err)
		}
		if n.cfg.DeletionBytesMax == 0 || current.deletionBytes <= n.cfg.DeletionBytesMax {
			continue
		}
		if err := n.endRound(&current, compact); err != nil {
			return err
		}
		_, compact = n.Revisions()
		current = round{node: n}
		_ = n.cfg.Store.Flush(context.Background()) // the store reports its own failure, and retries on a full disk
	}
	return n.endRound(&current, compact)
}

// endRound publishes the results of a round. compact is the compact revision from before it.
func (n *Node) endRound(round *round, compact int64) error {
	if len(round.revisions) > 0 {
		n.Changelog.RecordTime(n.machine.View().KV.Revision(), host.Now())
	}
	if err := n.publish(); err != nil {
		return err
	}
	if !round.jumped { // imported history has gaps
		n.hashes.add(n.load(), compact)
	}
	if round.confChanged {
		// Make the change durable now, since the log's commit index is not synced. A removed member exits, so
		// if the remaining member of a two-member cluster lost the removal in a crash, it could never be
		// elected again.
		if err := n.cfg.Store.Flush(context.Background()); err != nil {
			return err
		}
	}
	round.finish()
	return nil
}

// round collects the results of the entries that are published together, usually all of one Apply.
type round struct {
	node        *Node
	revisions   []packed.Run
	leases      []*feedv1.LeaseChange
	ops         mvcc.Ops
	outcomes    [][]apply.Outcome
	changed     bool // the member list, the lease-service membership, an alarm or the auth version changed
	confChanged bool // the Raft configuration changed
	jumped      bool // an import skipped revisions
	// deletionBytes is the memory that its deletions need.
	deletionBytes int64
}

func (r *round) apply(entry *raftpb.Entry) error {
	n := r.node
	if entry.GetIndex() <= n.machine.Index() {
		return nil // already in the database
	}
	result, err := r.dispatch(entry)
	if err != nil {
		return err
	}
	n.RunningHash.add(entry.GetData(), n.machine.Revision(), &result)
	for i := range result.Batch.Writes {
		if w := &result.Batch.Writes[i]; w.Tombstone {
			r.deletionBytes += mvcc.DeletionBytes(1, int64(len(w.Key)))
		}
	}
	if err := n.cfg.Store.Apply(result.Batch); err != nil {
		return err
	}
	n.logAlarms()
	n.behind += workPerRevision * len(result.Batch.Writes)
	n.written += len(result.Batch.Writes)
	r.revisions = append(r.revisions, result.Revisions...)
	r.leases = append(r.leases, result.LeaseChanges...)
	r.ops.Add(result.Ops)
	r.jumped, r.changed = r.jumped || result.Jumped, r.changed || result.AuthImported
	r.outcomes = append(r.outcomes, result.Outcomes)
	if len(result.LeaseChanges) > 0 {
		n.Changelog.RecordLeases(&result, host.Now())
	}
	if r.changed {
		n.Changelog.RecordAuth(n.machine.View(), host.Now())
	}
	return nil
}

func (r *round) dispatch(entry *raftpb.Entry) (apply.Result, error) {
	switch entry.GetType() {
	case raftpb.EntryConfChange, raftpb.EntryConfChangeV2:
		return r.applyConf(entry)
	case raftpb.EntryNormal:
		return r.applyNormal(entry)
	}
	return apply.Result{}, fmt.Errorf("the entry has the unknown type %v", entry.GetType())
}

func (r *round) applyConf(entry *raftpb.Entry) (apply.Result, error) {
	cc, err := DecodeConfChange(entry)
	if err != nil {
		return apply.Result{}, fmt.Errorf("membership change is not readable: %w", err)
	}
	conf, err := r.node.machine.ApplyConf(entry.GetIndex(), entry.GetTerm(), cc)
	if err != nil {
		return apply.Result{}, err
	}
	conf.Batch.ConfState, err = r.node.cfg.Raft.ApplyConfChange(conf.Change)
	if errors.Is(err, raftnode.ErrStopped) {
		return apply.Result{}, err
	}
	// Any other error means that the change is invalid and has no effect, on every member alike.
	r.changed, r.confChanged = true, true
	result := apply.Result{Batch: conf.Batch}
	if conf.Outcome.ID != 0 {
		result.Outcomes = []apply.Outcome{conf.Outcome}
	}
	return result, nil
}

func (r *round) applyNormal(entry *raftpb.Entry) (apply.Result, error) {
	commands, err := decode(entry.GetData())
	if err != nil {
		return apply.Result{}, fmt.Errorf("the entry is not readable: %w", err)
	}
	for _, c := range commands.GetCommands() {
		r.node.WriteIDs.claim(c)
		if c.GetMemberAttributes() != nil || c.GetAuth() != nil || c.GetAlarm() != nil {
			r.changed = true
		}
	}
	values, err := r.node.cfg.Store.Reader()
	if err != nil {
		return apply.Result{}, err
	}
	defer values.Close()
	machine := r.node.machine
	before := machine.Revision()
	r.node.Times.begin(commands)
	r.node.commandBegan = time.Now()
	result, err := machine.Apply(entry.GetIndex(), entry.GetTerm(), commands, values)
	if err == nil {
		r.node.Times.add(commands, before, machine.Revision(), machine.CompactRevision(), &result.Batch)
		r.node.Undos.add(commands, before, machine.CompactRevision(), &result)
	}
	return result, err
}

// decode returns the commands of an entry, or nil for an empty one. Requests alias data.
func decode(data []byte) (*journalv1.Entry, error) {
	if len(data) == 0 {
		return nil, nil
	}
	commands := &journalv1.Entry{}
	if err := commands.UnmarshalVTUnsafe(data); err != nil {
		return nil, err
	}
	for _, c := range commands.GetCommands() {
		if c.GetMemberAttributes() != nil || c.GetViewChange() != nil { // copy: their strings are kept and would pin data
			commands = &journalv1.Entry{}
			return commands, commands.UnmarshalVT(data)
		}
	}
	return commands, nil
}

// finish queues the applied changes for the change feed, wakes waiting readers and delivers the outcomes of
// writes. The read snapshot with those changes must already be published.
func (r *round) finish() {
	n := r.node
	view := n.machine.View()
	switch state := RingState(view); {
	case r.jumped:
		n.cfg.Ring.Reset(state)
	// A compaction changes only the compact revision, and subscribers must learn of that too.
	case len(r.revisions) > 0 || len(r.leases) > 0 || state != n.cfg.Ring.State():
		n.cfg.Ring.Append(state, r.revisions, r.leases)
	}
	n.cfg.Observer.Applied(r.ops, r.leases)
	n.advance(view)
	for _, outcomes := range r.outcomes {
		for _, outcome := range outcomes {
			n.cfg.Waiting.Resolve(outcome)
			n.WriteIDs.resolve(outcome)
		}
	}
	n.cfg.Waiting.Applied(view.Term)
	n.continueCompaction()
	for _, change := range r.leases {
		r.changed = r.changed || change.GetView() != nil
	}
	if r.changed && n.cfg.Changed != nil {
		n.cfg.Changed()
	}
}

// advance wakes the readers that wait for the published view.
func (n *Node) advance(view *apply.View) {
	n.applied.advance(view.Index)
	n.revisions.advance(uint64(view.KV.Revision()))
	n.leases.advance(view.Leases.Sequence())
}

// publish publishes the current state as the readers' view. The caller holds mu, or is New.
func (n *Node) publish() error {
	values, err := n.cfg.Store.Reader()
	if err != nil {
		return err
	}
	n.set(newView(n.machine.View(), values))
	return nil
}
