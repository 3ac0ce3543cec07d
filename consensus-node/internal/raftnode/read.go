package raftnode

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
)

// readIDBytes is the length of an attempt ID: the member ID, a per-start nonce and a counter.
const readIDBytes = 24

// readRound is one read index request, shared by all readers that joined before its first attempt.
// index is set before done is closed.
type readRound struct {
	done    chan struct{}
	index   uint64
	err     error
	readers atomic.Int32
}

// readQueue holds the round that can still be joined.
type readQueue struct {
	mu      sync.Mutex
	next    *readRound
	stopped bool
	wake    chan struct{} // signaled when next is created
}

// ReadIndex returns an index that covers every write acknowledged by any member before the call.
// The caller may read once its state has applied that index. ReadIndex retries until ctx is done,
// and returns the context's error or [ErrStopped] on failure.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	r := n.reads.join()
	if r == nil {
		return 0, ErrStopped
	}
	defer r.readers.Add(-1)
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, n.countRead(ctx.Err())
	case <-n.done:
		return 0, ErrStopped
	}
}

func (q *readQueue) join() *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return nil
	}
	if q.next == nil {
		q.next = &readRound{done: make(chan struct{})}
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
	q.next.readers.Add(1)
	return q.next
}

// take removes and returns the joinable round, if any. Later readers start a new one.
func (q *readQueue) take() *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.next
	q.next = nil
	return r
}

func (q *readQueue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
}

// startRound starts the next round if none is in flight and canAsk allows it.
func (n *Node) startRound() {
	l := &n.loop
	if l.round != nil || !n.canAsk() {
		return
	}
	if l.round = n.reads.take(); l.round != nil {
		n.ask()
	}
}

// canAsk reports whether a read index request can be answered correctly now. A sole voter answers
// immediately from its commit index, which after a restart may lag behind acknowledged writes until
// an entry of its own term is committed.
func (n *Node) canAsk() bool {
	l := &n.loop
	if l.leader == 0 {
		return false
	}
	if l.leader == n.cfg.ID && n.alone() {
		return n.termBegan()
	}
	return true
}

// termBegan reports whether this node is the leader and has committed an entry in its term.
func (n *Node) termBegan() bool { return n.loop.barrier != 0 && n.loop.commit >= n.loop.barrier }

// ask sends a request with a new ID, so that late responses to earlier attempts do not match.
func (n *Node) ask() {
	l := &n.loop
	l.attempts++
	binary.LittleEndian.PutUint64(l.roundID[0:], n.cfg.ID)
	binary.LittleEndian.PutUint64(l.roundID[8:], l.nonce)
	binary.LittleEndian.PutUint64(l.roundID[16:], l.attempts)
	l.roundTerm, l.roundLeader, l.roundTicks = l.term, l.leader, 0
	id := l.roundID // copy, because Raft retains the slice
	n.raw.ReadIndex(id[:])
}

// answerReads completes the round in flight if one of states matches it and the term and leader are
// unchanged. If they have changed, it retries.
func (n *Node) answerReads(states []raft.ReadState) {
	l := &n.loop
	if l.round == nil {
		return
	}
	current := l.leader != 0 && l.term == l.roundTerm && l.leader == l.roundLeader
	for _, s := range states {
		if current && string(s.RequestCtx) == string(l.roundID[:]) {
			l.round.index = s.Index
			close(l.round.done)
			l.round = nil
			return
		}
	}
	if !current && n.canAsk() {
		n.ask()
	}
}

// tickReads retries a round after half an election timeout without a response, or drops it if it
// has no readers left.
func (n *Node) tickReads() {
	l := &n.loop
	if l.round == nil {
		return
	}
	if l.roundTicks++; l.roundTicks < max(1, n.cfg.ElectionTicks/2) {
		return
	}
	if l.round.readers.Load() == 0 {
		l.round = nil
		n.startRound()
		return
	}
	if n.canAsk() {
		n.counters.slowReads.Add(1)
		n.ask()
	}
}
