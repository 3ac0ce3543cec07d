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
	"github.com/holdfastdb/holdfast/services/base/await"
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
	packs         map[*pack]struct{} // the packs in flight: some of their writes await the outcome
	closed        bool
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
	// UsableLevel returns the highest feature level that may be proposed; nil means feature.Base.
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
	if level := feature.Of(w.Command); level > feature.Base && level > p.cfg.UsableLevel() {
		w.Done(Outcome{Err: ErrFeatureLevel, NotProposed: true})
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
		w.Done(Outcome{Err: refusal, NotProposed: true})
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
	for range await.Ticks(ctx, p.cfg.Timeout/10) {
		p.Sweep()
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
		entry.Version = max(entry.Version, uint32(feature.Of(c)))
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
		q.Done(Outcome{Err: rpctypes.ErrGRPCRequestTooManyRequests, NotProposed: true})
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
	}
	p.linger.packed(p.outstanding())
	return commands, batch, term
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

// Resume makes the Packer check its queues again.
func (p *Packer) Resume() { await.Notify(p.wake) }
