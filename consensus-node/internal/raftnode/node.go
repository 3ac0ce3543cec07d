package raftnode

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/services/clock"
)

// Node is one Raft member. Create it with New and start it with Run. All other methods are safe for
// concurrent use before, during and after Run.
type Node struct {
	cfg     Config
	raw     *raft.RawNode // owned by the loop
	storage *memlog
	// transport and applier are the arguments of Run.
	transport Transport
	applier   Applier

	proposals chan *proposal
	urgent    chan *raftpb.Message // from the network, all but MsgApp
	bulk      chan *raftpb.Message // MsgApp from the network
	local     chan []*raftpb.Message
	control   chan func() // run by the loop even when busy, so storage goroutines may block on it
	lost      chan uint64 // members that the transport could not reach
	gone      chan uint64 // members whose addresses refuse connections
	received  chan *receivedSnapshot
	appendQ   chan appendWork
	applyQ    chan applyWork

	reads     readQueue
	loop      loopState
	status    status
	condition sharedCondition

	counters counters

	confState *raftpb.ConfState // as of the last applied change; owned by the apply goroutine

	ctx     context.Context // canceled when the node stops
	cancel  context.CancelCauseFunc
	done    chan struct{} // closed when the loop exits
	senders sync.WaitGroup
	// pressing is set while outgoing snapshots are urgent and may bypass the rate limit.
	pressing atomic.Bool
	started  atomic.Bool
	stepper  *Stepper // drives the node instead of Run; nil in production
}

// loopState is the state that only the loop accesses.
type loopState struct {
	term, commit, leader uint64
	state                raft.StateType
	lastIndex            uint64 // exact whenever no Ready is pending
	barrier              uint64 // first index of this leader's term; 0 if not the leader
	everywhere           uint64 // highest committed index known to be on every member
	voters               []uint64
	joint                bool
	round                *readRound // in flight
	roundID              [readIDBytes]byte
	roundTerm            uint64
	roundLeader          uint64
	roundTicks           int
	attempts             uint64
	nonce                uint64
	incoming             *receivedSnapshot  // handed to raft or being installed
	sending              map[uint64]uint64  // index of the snapshot being sent, by member; 0 until known
	catchUps             map[uint64]catchUp // members catching up after a snapshot
	again                bool               // a member needed a second snapshot
	calm                 int                // consecutive ticks with sending and catchUps empty
	short                int                // consecutive ticks in which the quorum needs a snapshot receiver
	failures             map[uint64]int     // consecutive failed snapshot sends, by member
	leading              context.Context    // context of snapshot sends; nil until this leader's first
	depose               context.CancelFunc
	transfers            []*transfer
	transferTicks        int // ticks since the leadership transfer began
	batch                []*proposal
	outbox               []*raftpb.Message
	obeyed               obeyed
	held                 held
	succession           succession
	called               called
	paces                paces
	conditions           conditions
	others               int       // number of other members
	heartbeat            time.Time // when this leader last sent heartbeats
}

// New checks that the log and the database are consistent and returns a Node. It starts no
// goroutines and writes nothing. It returns a [*StartError] or an error for an invalid Config.
func New(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	n := &Node{
		cfg:       cfg,
		storage:   newMemlog(&cfg),
		proposals: make(chan *proposal), // unbuffered: the loop answers every proposal it receives
		urgent:    make(chan *raftpb.Message, 4*inboxMax),
		bulk:      make(chan *raftpb.Message, inboxMax/4),
		local:     make(chan []*raftpb.Message, 64),
		control:   make(chan func()),
		lost:      make(chan uint64, 64),
		gone:      make(chan uint64, 64),
		received:  make(chan *receivedSnapshot),
		appendQ:   make(chan appendWork, workQueueMax),
		applyQ:    make(chan applyWork, workQueueMax),
		confState: cfg.ConfState,
		done:      make(chan struct{}),
	}
	n.reads.wake = make(chan struct{}, 1)
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	if err := n.makeRaft(); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	n.cfg.Entries = nil // let storage free them on truncation
	return n, nil
}

func (n *Node) makeRaft() (err error) {
	defer recoverRaft(&err)
	n.raw, err = raft.NewRawNode(&raft.Config{
		ID:                        n.cfg.ID,
		ElectionTick:              n.cfg.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   n.storage,
		Applied:                   n.cfg.Applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             messageBytesMax,
		MaxCommittedSizePerReady:  applyBytesMax,
		MaxUncommittedEntriesSize: n.cfg.UncommittedBytesMax,
		MaxInflightMsgs:           inflightMessages,
		MaxInflightBytes:          inflightBytesMax,
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    newRaftLogger(n.cfg.Logger),
	})
	if err != nil {
		return err
	}
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // never returns an error
	n.loop = loopState{
		sending: map[uint64]uint64{}, catchUps: map[uint64]catchUp{}, failures: map[uint64]int{}, nonce: binary.LittleEndian.Uint64(nonce[:]),
	}
	_, n.loop.lastIndex, _ = n.storage.extent()
	n.loop.term, n.loop.commit = n.storage.hardState.GetTerm(), n.storage.hardState.GetCommit()
	n.setMembers(n.cfg.ConfState)
	if len(n.cfg.Bootstrap) > 0 {
		if err := n.bootstrap(); err != nil {
			return err
		}
	}
	n.status.applied.Store(n.cfg.Applied)
	n.observe()
	return nil
}

// bootstrap appends the initial members to the log in ID order, so that all of them write identical
// entries.
func (n *Node) bootstrap() error {
	peers := slices.Clone(n.cfg.Bootstrap)
	slices.SortFunc(peers, func(a, b raft.Peer) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	cs := &raftpb.ConfState{}
	for _, p := range peers {
		cs.Voters = append(cs.Voters, p.ID)
	}
	if !slices.Contains(cs.Voters, n.cfg.ID) {
		return fmt.Errorf("member %x is not in the initial cluster", n.cfg.ID)
	}
	n.setMembers(cs)
	return n.raw.Bootstrap(peers)
}

// recoverRaft converts a raftPanic into an error and re-raises any other panic.
func recoverRaft(err *error) {
	if r := recover(); r != nil {
		p, ok := r.(raftPanic)
		if !ok {
			panic(r)
		}
		*err = errors.New(p.text)
	}
}

// Run runs the node. It returns nil when ctx is done, or a [*FatalError] on failure. After a
// failure it does not wait for the storage goroutines, which may be hung, and the process must
// exit. Run may be called only once. It takes the transport and the applier because both call back
// into the node, so they are built after it.
func (n *Node) Run(ctx context.Context, transport Transport, applier Applier) error {
	if !n.started.CompareAndSwap(false, true) {
		return errors.New("raft: Run was called twice")
	}
	n.transport, n.applier = transport, applier
	stop := context.AfterFunc(ctx, func() { n.cancel(nil) })
	defer stop()
	var storage sync.WaitGroup
	storage.Go(func() { n.guard(CauseLog, n.runAppend) })
	storage.Go(func() { n.guard(CauseApply, n.runApply) })
	n.guard(CauseRaft, n.runLoop)
	n.reads.stop()
	close(n.done)
	n.status.stop()
	if fatal := n.fatal(); fatal != nil {
		return fatal
	}
	storage.Wait()
	n.senders.Wait()
	if fatal := n.fatal(); fatal != nil { // the last write of a storage goroutine failed
		return fatal
	}
	return nil
}

// guard runs work and stops the node if it fails.
func (n *Node) guard(cause Cause, work func() error) {
	if err := work(); err != nil {
		n.cancel(&FatalError{Cause: cause, Err: err})
	}
}

func (n *Node) fatal() *FatalError {
	fatal, _ := errors.AsType[*FatalError](context.Cause(n.ctx))
	return fatal
}

// do runs f on the loop and waits for it. It returns an error without running f if ctx is done or
// the node has stopped.
func (n *Node) do(ctx context.Context, f func()) error {
	if n.stepper != nil {
		return n.stepper.do(f) //nolint:contextcheck // work started by the loop ends with the node, not the caller
	}
	ran := make(chan struct{})
	select {
	case n.control <- func() { defer close(ran); f() }:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
	select {
	case <-ran:
		return nil
	case <-n.done:
		return ErrStopped
	}
}

func (n *Node) ticks() (<-chan time.Time, func()) {
	if n.cfg.Ticks != nil {
		return n.cfg.Ticks, func() {}
	}
	t := clock.Boottime{}.NewTicker(n.cfg.Tick)
	return t.C(), t.Stop
}
