// Package propose batches writes into Raft entries and waits for their outcomes.
//
// A Packer queues the writes of all streams, combines them into one entry, called a pack (up to PackBytesMax,
// or a single larger or exclusive request), and proposes it. An idle node proposes at once. While
// PacksInFlight packs await their outcome, the next one waits for more writes unless it is full. On saturated
// CPUs it waits for an outcome, so all writes that arrive during one round of append, replication and apply share
// an entry. Otherwise it waits only briefly (packGap), so that far members or slow disks do not make a write wait
// for those of other clients. Never more than PacksInFlightMax packs are in flight.
//
// Lease commands (grants, revokes, expiries, checkpoints and changes of the lease-service membership) are
// urgent. They have their own queue, which puts cannot fill, and go first in the next entry, but leave at
// least half of an entry, or every fourth entry, to ordinary writes. Ordinary writes wait while
// InFlightBytesMax is in flight, and while apply would have to wait for the disk, which would delay reads.
// That limit is below Raft's own (raftnode's UncommittedBytesMax), which leaves capacity for urgent writes.
//
// A write fails with "too many requests" if its queue is full, if its caller has gone when it is
// dequeued (Write.Wanted), or if Raft's limit is reached, which happens only when packs time out
// before they commit. On a node that is not the leader nothing waits: Raft refuses every write, and
// the caller may retry at the leader.
//
// Each write gets exactly one Outcome, of one of three kinds: the result of apply; NotProposed,
// which guarantees that the write did not and will not happen; or an error, such as a timeout, that
// leaves this unknown. No write is proposed twice.
//
// # CPU saturation
//
// An entry costs every member a sync and several messages, as much CPU time as dozens of puts in
// it. When CPU is scarce, proposing at once keeps entries small and raises latency for all writers.
// So while the CPUs are saturated (Config.Saturated), ordinary writes linger until the queue
// reaches 80% of the recent peak concurrency: clients that got their responses together send again
// together. They wait at most LingerPerWriter per writer and LingerMax in total, and not at all if
// concurrency is low, the entry is full or an urgent write is queued. Writes that arrive at a fixed
// rate pay for the saved CPU time with this delay. With spare CPU, lingering would gain nothing and
// is disabled.
//
// # Lost proposals
//
// Raft may accept an entry and lose it in a leader change. This is detected when an entry of a
// later term is applied. Terms never decrease along a log, so no entry of an earlier term can
// commit after it, and all entries before it have been applied here with their outcomes. A write
// that still waits from an earlier term is therefore lost and reported as NotProposed; retrying it
// cannot apply it twice. The exception is an installed snapshot, which carries no outcomes, so
// writes up to its index are reported as unknown. A leader change thus delays writers by one
// election rather than by a request timeout.
package propose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// PacksInFlight is a soft limit on the packs (entries of batched writes) that await their outcome. Once
	// it is reached, a pack waits to become larger; see the package comment.
	PacksInFlight = 2
	// PacksInFlightMax is the hard limit, needed because exclusive and urgent writes can each make a small
	// pack. It is a quarter of raftnode's apply queue, at whose limit Raft stops sending messages; that queue
	// may also hold packs that timed out.
	PacksInFlightMax = 256
	// InFlightBytesMax limits the bytes in flight; beyond it ordinary writes wait. A proposal cannot be
	// withdrawn, so the limit is low enough for a log that writes 5 MB/s to drain it before the callers time
	// out. It equals 80 ms of traffic on a 100 MB/s network.
	InFlightBytesMax = 8 << 20
)

// Outcome is the result of one write.
type Outcome struct {
	apply.Outcome
	// NotProposed is set if the write did not and never will happen, because Raft refused or lost
	// it. Err is the reason.
	NotProposed bool
}

// Done receives the outcome. It is called once and must not block.
type Done func(Outcome)

// Write is a command and the callback for its outcome.
type Write struct {
	// Command is the command to propose. The Packer assigns its ID.
	Command *journalv1.Command
	// Exclusive commands get their own entry, because they may take long to apply.
	Exclusive bool
	// Term, if not 0, is the only term in which the write may be proposed, because it depends on
	// this node's state as that term's leader.
	Term uint64
	// Wanted, if not nil, ends when the caller stops waiting. A write that is still queued may then
	// be dropped.
	Wanted context.Context //nolint:containedctx // scoped to the write
	Done   Done
	// Progress, if not nil, receives the stages of the write.
	Progress *Progress
}

var (
	// ErrLost means that Raft accepted a write and lost it in a leader change. It implies
	// NotProposed.
	ErrLost = errors.New("propose: proposal lost in a leader change")
	// ErrTerm means that Write.Term is not the current term. It implies NotProposed.
	ErrTerm = errors.New("propose: the term required by the write has ended")
	// ErrFeatureLevel refuses a command that some member may not understand; it comes with NotProposed.
	ErrFeatureLevel = status.Error(codes.FailedPrecondition,
		"holdfast: this request needs every member to have connected and to run a release that supports it")
	// ErrElsewhere marks a Raft error that means "not the leader". The caller may retry at another
	// node, and the write does not count as failed.
	ErrElsewhere = errors.New("propose: this node is not the leader")
)

// Raft accepts proposals. raftnode.Node implements it.
type Raft interface {
	// Propose returns the entry's position once Raft has accepted it. An error guarantees that it
	// was not accepted.
	Propose(ctx context.Context, data []byte) (raftnode.Position, error)
	// ProposeConfChange is like Propose for a membership change.
	ProposeConfChange(ctx context.Context, cc raftpb.ConfChangeI) (raftnode.Position, error)
	// Term returns the current Raft term.
	Term() uint64
}

// Packer queues writes and tracks them until their outcome is known. It is safe for concurrent use.
type Packer struct {
	cfg Config

	mu            sync.Mutex
	backlog       backlog
	linger        linger
	packing       []queued      // reused by pack
	inFlightBytes int           // size of the commands in packs
	packedAt      time.Duration // when the latest pack was made
	nextID        uint64
	waiting       map[uint64]*waiter
	// order holds the waiters, oldest first, for Sweep to time them out.
	order  []*waiter
	packs  map[*pack]struct{} // the packs in flight: some of their writes await the outcome
	closed bool
	// term is the highest applied term, and jumped the index of the last installed snapshot.
	term, jumped uint64
	wake         chan struct{}
	failed       atomic.Uint64
}

type waiter struct {
	id       uint64
	done     Done
	pack     *pack
	at       time.Duration
	term     uint64
	progress *Progress // may be nil
}

// pack is one proposed entry with unresolved commands. Their IDs are consecutive.
type pack struct {
	first, n uint64
	open     int
	bytes    int
	term     uint64            // required term, or 0
	position raftnode.Position // zero until Raft has accepted the pack
	times    entrytimes.Entry
}

// Config holds the dependencies of a Packer. None of its functions may block.
type Config struct {
	Raft Raft
	// FirstID must differ, in its upper 32 bits, between nodes and between process starts of one node.
	FirstID uint64
	// Timeout is how long a write waits for its outcome before it fails with one of etcd's timeout errors.
	Timeout time.Duration
	// QueueBytes limits the queued ordinary writes; 0 means QueueBytesMax.
	QueueBytes int
	// Now reads a monotonic clock.
	Now func() time.Duration
	// Follows reports that this node is not the leader. Writes are then proposed without delay, so that Raft
	// refuses them at once. Full reports that apply would have to wait for the disk; ordinary writes wait
	// meanwhile. Call Resume when either may have changed. Nil means never.
	Follows, Full func() bool
	// Saturated reports that the CPUs are saturated; see the package comment. Nil means never.
	Saturated func() bool
	// LevelOf returns the feature level of a command; nil means feature.Of. UsableLevel returns the
	// highest level that may be proposed; nil means feature.Base.
	LevelOf     func(*journalv1.Command) feature.Level
	UsableLevel func() feature.Level
	// Stamp, if set, adds the time to an entry just before it is proposed.
	Stamp func(*journalv1.Entry)
	// RoundTrip returns the latest round trip to a member, for the stages of writes. Nil means 0.
	RoundTrip func(member uint64) time.Duration
}

// New returns a Packer. Call Run to start it.
func New(cfg Config) *Packer {
	never := func() bool { return false }
	if cfg.Follows == nil {
		cfg.Follows = never
	}
	if cfg.Full == nil {
		cfg.Full = never
	}
	if cfg.RoundTrip == nil {
		cfg.RoundTrip = func(uint64) time.Duration { return 0 }
	}
	if cfg.LevelOf == nil {
		cfg.LevelOf = feature.Of
	}
	if cfg.UsableLevel == nil {
		cfg.UsableLevel = func() feature.Level { return feature.Base }
	}
	return &Packer{
		cfg: cfg, nextID: cfg.FirstID, linger: linger{saturated: cfg.Saturated},
		waiting: map[uint64]*waiter{}, packs: map[*pack]struct{}{}, wake: make(chan struct{}, 1),
	}
}

// Submit queues a write. If the queue is full or Run has ended, it calls w.Done at once with
// NotProposed.
func (p *Packer) Submit(w Write) {
	if level := p.cfg.LevelOf(w.Command); level > feature.Base && level > p.cfg.UsableLevel() {
		w.Done(Outcome{Outcome: apply.Outcome{Err: ErrFeatureLevel}, NotProposed: true})
		return
	}
	size := w.Command.SizeVT() + 16
	p.mu.Lock()
	queue, bytesMax := p.backlog.of(w.Command, cmp.Or(p.cfg.QueueBytes, QueueBytesMax))
	var refusal error
	switch {
	case p.closed:
		refusal = rpctypes.ErrGRPCStopped
	case queue.bytes > bytesMax:
		refusal = rpctypes.ErrGRPCRequestTooManyRequests
	}
	if refusal != nil {
		p.mu.Unlock()
		w.Done(Outcome{Outcome: apply.Outcome{Err: refusal}, NotProposed: true})
		return
	}
	now := p.cfg.Now()
	queue.push(queued{Write: w, size: size, at: now})
	p.linger.came(p.outstanding(), now)
	p.mu.Unlock()
	p.Resume()
}

// Run packs and proposes writes until the context ends, then fails all that are still waiting.
func (p *Packer) Run(ctx context.Context) error {
	var sweeping sync.WaitGroup
	sweeping.Go(func() { p.runSweep(ctx) })
	defer sweeping.Wait()
	defer p.End()
	for {
		for p.Step(ctx) {
		}
		select {
		case <-p.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// runSweep has its own goroutine, because a hung disk can block a proposal indefinitely.
func (p *Packer) runSweep(ctx context.Context) {
	ticker := clock.Boottime{}.NewTicker(p.cfg.Timeout / 10)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
			p.Sweep()
		case <-ctx.Done():
			return
		}
	}
}

// Step proposes one entry from the queues. It returns false if nothing may be proposed now.
// Step, Sweep and End replace Run in a single-threaded simulation.
func (p *Packer) Step(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	p.dropUnwanted()
	commands, batch, term := p.pack()
	if batch == nil {
		return false
	}
	if only := batch.term; only != 0 && only != term {
		p.refuse(batch, ErrTerm)
		return true
	}
	entry := journalv1.Entry{Commands: commands}
	for _, c := range commands {
		entry.Version = max(entry.Version, uint32(p.cfg.LevelOf(c)))
	}
	if p.cfg.Stamp != nil {
		p.cfg.Stamp(&entry)
	}
	data, err := entry.MarshalVT()
	if err != nil {
		p.refuse(batch, err)
		return true
	}
	bounded, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	position, err := p.cfg.Raft.Propose(entrytimes.With(bounded, &batch.times), data)
	cancel()
	if err != nil && ctx.Err() != nil {
		err = rpctypes.ErrGRPCStopped
	}
	p.proposed(batch, position, err)
	return true
}

// dropUnwanted refuses the ordinary writes at the head of the queue whose callers have gone. They
// would only delay the writes behind them.
func (p *Packer) dropUnwanted() {
	p.mu.Lock()
	unwanted := p.backlog.takeUnwanted()
	p.mu.Unlock()
	for _, q := range unwanted {
		q.Done(Outcome{Outcome: apply.Outcome{Err: rpctypes.ErrGRPCRequestTooManyRequests}, NotProposed: true})
	}
}

// proposed handles Raft's response to a pack.
func (p *Packer) proposed(b *pack, position raftnode.Position, err error) {
	switch _, elsewhere := errors.AsType[*raftnode.NotLeaderError](err); {
	case err == nil:
		p.stands(b, position)
	case elsewhere:
		p.refuse(b, fmt.Errorf("%w: %w", ErrElsewhere, err))
	case errors.Is(err, context.DeadlineExceeded):
		p.refuse(b, rpctypes.ErrGRPCTimeout)
	default:
		p.refuse(b, err)
	}
}

// pack dequeues the writes of the next entry and registers their waiters. It returns nil if nothing
// may be proposed now.
func (p *Packer) pack() ([]*journalv1.Command, *pack, uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	leads := !p.cfg.Follows()
	if leads && len(p.packs) >= PacksInFlightMax {
		return nil, nil, 0
	}
	urgents, ordinaries, bytes := p.backlog.next(leads && (p.inFlightBytes >= InFlightBytesMax || p.cfg.Full()))
	n := urgents + ordinaries
	grows := leads && bytes < PackBytesMax && n == p.backlog.len() // waiting could enlarge the pack
	if n == 0 || grows && (len(p.packs) >= PacksInFlight && p.awaitsTurn() || urgents == 0 && p.lingers()) {
		return nil, nil, 0
	}
	writes := p.backlog.takeNext(p.packing[:0], urgents, ordinaries)
	defer func() { clear(writes); p.packing = writes[:0] }()
	commands := make([]*journalv1.Command, n)
	waiters := make([]waiter, n) // one allocation, because they end together
	batch := &pack{first: p.nextID + 1, n: uint64(n), open: n, bytes: bytes, term: writes[0].Term}
	p.packs[batch] = struct{}{}
	p.packedAt = p.cfg.Now()
	p.inFlightBytes += bytes
	term := p.cfg.Raft.Term()
	for i, q := range writes {
		p.nextID++
		q.Command.Id = p.nextID
		commands[i] = q.Command
		w := &waiters[i]
		*w = waiter{id: p.nextID, done: q.Done, pack: batch, at: q.at, term: term, progress: q.Progress}
		if q.Progress != nil {
			q.Progress.entry.Store(&batch.times)
		}
		p.waiting[w.id] = w
		p.order = append(p.order, w)
	}
	p.linger.packed(p.outstanding())
	return commands, batch, term
}

// Resolve delivers an outcome from apply. It drops one without a waiter, such as another node's or
// one that timed out.
func (p *Packer) Resolve(outcome apply.Outcome) {
	p.mu.Lock()
	w, ok := p.waiting[outcome.ID]
	if ok {
		p.forget(w)
	}
	p.mu.Unlock()
	if ok {
		w.done(Outcome{Outcome: outcome})
	}
}

// Pending returns the number of proposed writes that await their outcome.
func (p *Packer) Pending() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiting)
}

// BacklogBytes returns the size of the ordinary writes that are queued and of all that are in flight.
func (p *Packer) BacklogBytes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backlog.ordinary.bytes + p.inFlightBytes
}

// Failed returns the number of writes that Raft refused or lost or that timed out. It excludes
// those refused because a queue was full, this node was not the leader or the Packer had stopped.
func (p *Packer) Failed() uint64 { return p.failed.Load() }

// Waits reports whether this node awaits the outcome of a command.
func (p *Packer) Waits(id uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, ok := p.waiting[id]
	return ok
}

// forget removes a waiter, and releases its pack's in-flight budget if it was the last. The caller
// holds the lock.
func (p *Packer) forget(w *waiter) {
	delete(p.waiting, w.id)
	w.pack.open--
	if w.pack.open == 0 {
		delete(p.packs, w.pack)
		p.inFlightBytes -= w.pack.bytes
		p.Resume()
	}
}

// Sweep fails the proposed and queued writes that have timed out.
func (p *Packer) Sweep() {
	now, term := p.cfg.Now(), p.cfg.Raft.Term()
	var late []*waiter
	p.mu.Lock()
	keep := p.order[:0]
	for _, w := range p.order {
		if _, open := p.waiting[w.id]; !open {
			continue
		}
		if now-w.at > p.cfg.Timeout {
			p.forget(w)
			late = append(late, w)
			continue
		}
		keep = append(keep, w)
	}
	clear(p.order[len(keep):])
	p.order = keep
	queuedLate := p.backlog.takeOlder(now - p.cfg.Timeout)
	p.mu.Unlock()
	p.failed.Add(uint64(len(late) + len(queuedLate)))
	for _, w := range late {
		w.done(Outcome{Outcome: apply.Outcome{ID: w.id, Err: timeoutError(term != w.term)}})
	}
	for _, q := range queuedLate {
		q.Done(Outcome{Outcome: apply.Outcome{Err: rpctypes.ErrGRPCTimeout}, NotProposed: true})
	}
}

// timeoutError returns etcd's error for a write without an outcome.
func timeoutError(leaderChanged bool) error {
	if leaderChanged {
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	}
	return rpctypes.ErrGRPCTimeout
}

// errEnded is returned for writes in flight when the node stops. Their outcome is unknown.
var errEnded = errors.New("the node stopped before the outcome was known")

// End fails all waiting writes. Run calls it when it returns.
func (p *Packer) End() {
	p.mu.Lock()
	p.closed = true
	waiting, queue := p.waiting, p.backlog.takeAll()
	p.waiting, p.order, p.packs = map[uint64]*waiter{}, nil, map[*pack]struct{}{}
	p.mu.Unlock()
	for _, w := range waiting {
		w.done(Outcome{Outcome: apply.Outcome{ID: w.id, Err: errors.Join(rpctypes.ErrGRPCStopped, errEnded)}})
	}
	for _, q := range queue {
		q.Done(Outcome{Outcome: apply.Outcome{Err: rpctypes.ErrGRPCStopped}, NotProposed: true})
	}
}

// Resume makes the Packer check its queues again.
func (p *Packer) Resume() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}
