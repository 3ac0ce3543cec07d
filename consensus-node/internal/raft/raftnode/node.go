package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
)

// Node is one Raft member. Create it with New and start it with Run. All other methods are safe for
// concurrent use before, during and after Run.
type Node struct {
	// Silences explains the waits for a read index.
	Silences entrytimes.Silences

	cfg     Config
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
	status    status
	condition sharedCondition
	counters  counters

	loop      loop      // owned by the loop goroutine; other goroutines reach it through do
	applyLoop applyLoop // owned by the apply goroutine

	ctx     context.Context // canceled when the node stops
	cancel  context.CancelCauseFunc
	done    chan struct{} // closed when the loop exits
	senders sync.WaitGroup
	// pressing is set while outgoing snapshots are urgent and may bypass the rate limit.
	pressing atomic.Bool
	started  atomic.Bool
	stepper  *Stepper // drives the node instead of Run; nil in production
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
		done:      make(chan struct{}),
	}
	n.reads.wake = make(chan struct{}, 1)
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.applyLoop = applyLoop{n: n, confState: cfg.ConfState}
	n.loop.init(n)
	if err := n.loop.makeRaft(); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	n.cfg.Entries = nil // let storage free them on truncation
	return n, nil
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
	storage.Go(func() { n.guard(CauseLog, startAppender(n).run) })
	storage.Go(func() { n.guard(CauseApply, n.applyLoop.run) })
	n.guard(CauseRaft, n.loop.run)
	close(n.done)
	n.status.stop()
	if fatal := n.fatal(); fatal != nil && !errors.As(fatal, new(*RolledBackError)) { // its disk works, and the process may go on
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

// Step delivers a message from another member. It blocks while the node is busy, until ctx is done.
// Local-only messages are discarded, as are proposals, which must be made on the node that responds
// to the caller.
func (n *Node) Step(ctx context.Context, m *raftpb.Message) error {
	if !acceptable(m, n.cfg.ID) {
		return nil
	}
	in := n.urgent
	if m.GetType() == raftpb.MsgApp { // all appends share one queue, because Raft rejects a reordered one
		in = n.bulk
	}
	select {
	case in <- m:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
}

// acceptable reports whether a peer may send m to this member on a message stream.
func acceptable(m *raftpb.Message, self uint64) bool {
	if from := m.GetFrom(); from == 0 || from == self || raft.IsLocalMsgTarget(from) || m.GetTo() != self {
		return false
	}
	if m.GetType() == msgReport { // Raft never sees it
		return true
	}
	if m.GetTerm() == 0 && m.GetType() != raftpb.MsgReadIndex {
		return false // Raft treats a message without a term as local
	}
	switch m.GetType() { //nolint:exhaustive // all other types are rejected
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow:
		return true
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return len(m.GetEntries()) == 1
	}
	return false
}

// ReportUnreachable reports that a message to member id was lost. It never blocks.
func (n *Node) ReportUnreachable(id uint64) {
	select {
	case n.lost <- id:
	default: // enough reports are already queued
	}
}
