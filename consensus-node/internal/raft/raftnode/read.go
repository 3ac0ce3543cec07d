package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// readIDBytes is the length of an attempt ID: the member ID, a per-start nonce and a counter.
const readIDBytes = 24

// readRound is one read index request, shared by all readers that joined before its first attempt.
// index is set before done is closed.
type readRound struct {
	done    chan struct{}
	index   uint64
	readers atomic.Int32
	// urgent is set, under the queue's lock, once a reader has joined that does not wait for a heartbeat.
	urgent bool
}

// readQueue holds the next read index request, which new readers can still join because it has not been sent.
type readQueue struct {
	mu   sync.Mutex
	next *readRound
	wake chan struct{} // signaled when next becomes urgent
}

// ReadIndex returns a committed index that covers every write that any member has applied before the call.
// The caller may read once its state has applied that index. ReadIndex retries until ctx is done,
// and returns the context's error or [ErrStopped] on failure.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	return n.awaitRead(ctx, n.reads.join(true))
}

func (n *Node) awaitRead(ctx context.Context, r *readRound) (uint64, error) {
	defer r.readers.Add(-1)
	select {
	case <-r.done:
		return r.index, nil
	case <-ctx.Done():
		return 0, n.countRead(ctx.Err())
	case <-n.done:
		return 0, ErrStopped
	}
}

func (q *readQueue) join(urgent bool) *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil {
		q.next = &readRound{done: make(chan struct{})}
	}
	if urgent && !q.next.urgent {
		q.next.urgent = true
		q.signal()
	}
	q.next.readers.Add(1)
	return q.next
}

func (q *readQueue) signal() { await.Notify(q.wake) }

// take removes and returns the joinable round if it is urgent or a heartbeat is due. Later readers start a new one.
func (q *readQueue) take(heartbeat bool) *readRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.next
	if r == nil || !r.urgent && !heartbeat {
		return nil
	}
	q.next = nil
	return r
}

const (
	// roundsPerTick limits how often a round starts while others are in flight, and roundsMax their number. Between
	// near members a round ends sooner, so one runs at a time. Between far ones a read does not wait for the last round.
	roundsPerTick = 20
	roundsMax     = 64
)

// flight is a round in flight.
type flight struct {
	*readRound
	first uint64 // its first attempt; the response to that or any later one completes it
	// began excludes the time for which the leader may hold a periodic round, so it can be in the future.
	began time.Duration
	// offered is the highest index that this member, as the leader, had offered when the round began.
	offered uint64
}

// readRounds runs the read index rounds. The loop owns it.
type readRounds struct {
	n *Node
	l *loop

	// flights are oldest first. The response for one completes all before it, whose readers came earlier still.
	flights []flight
	// uncommitted are the rounds that have an index, until this member knows that it is committed. An index that
	// covers an offer is lost if the leader is replaced first, and may not be reached again for a long time.
	uncommitted []flight
	// term and leader are those of all attempts that count, and ticks is the time without a response or retry.
	term, leader uint64
	ticks        int
	// attempts counts the requests, and only responses from attempt valid on count.
	attempts, valid uint64
	nonce           uint64
	// took is the duration of the last round, which ended at the given time.
	took, ended time.Duration
	// held has the periodic requests of other members, at most one each, until this leader's next tick.
	held []*raftpb.Message
	// timer is nil until woken needs it.
	timer *time.Timer
}

// latency returns the duration of the last round, or the age of the oldest in flight if that is longer.
func (r *readRounds) latency(now time.Duration) outlier.Latency {
	if len(r.flights) > 0 && now-r.flights[0].began > r.took {
		return outlier.Latency{Took: now - r.flights[0].began}
	}
	return outlier.Latency{Took: r.took, Age: now - r.ended}
}

// startRound starts the next round if it is urgent.
func (r *readRounds) startRound() { r.start(false) }

// woken is startRound for a round that has just become urgent. If the last round is too recent, a timer wakes the
// loop again. Near members need none, because the response for that round comes first.
func (r *readRounds) woken() {
	switch wait := r.gapLeft(); {
	case wait <= 0 || r.took <= r.gap():
		r.startRound()
	case r.timer == nil:
		r.timer = time.AfterFunc(wait, r.n.reads.signal)
	default:
		r.timer.Reset(wait)
	}
}

// gap returns the least time between the starts of two urgent rounds that are both in flight.
func (r *readRounds) gap() time.Duration { return r.n.cfg.Tick / roundsPerTick }

// gapLeft returns how long the next round must still wait for that gap.
func (r *readRounds) gapLeft() time.Duration {
	n := len(r.flights)
	if n == 0 || !r.flights[n-1].urgent {
		return 0
	}
	return r.flights[n-1].began + r.gap() - r.n.cfg.Now()
}

// start starts the next round if canAsk and the rounds in flight allow it. A periodic round also needs heartbeat, which
// means that this member is about to send or answer one.
func (r *readRounds) start(heartbeat bool) {
	n := len(r.flights)
	if !r.canAsk() || n >= roundsMax || r.gapLeft() > 0 {
		return
	}
	round := r.n.reads.take(heartbeat)
	if round == nil {
		return
	}
	if n == 0 || !r.current() {
		r.invalidate()
	}
	f := flight{readRound: round, first: r.attempts + 1, began: r.n.cfg.Now(), offered: r.l.offers.highest}
	if round.urgent || r.leader == r.n.cfg.ID {
		r.ask()
	} else {
		f.began, r.ticks = f.began+r.n.cfg.Tick, r.ticks-1 // the leader's hold is no delay
		r.ask(periodicMark)
	}
	r.flights = append(r.flights, f)
}

// current reports whether the term and leader are still those of the attempts in flight.
func (r *readRounds) current() bool {
	return r.l.leader != 0 && r.l.term == r.term && r.l.leader == r.leader
}

// canAsk reports whether a read index request can be answered correctly now. A sole voter answers
// immediately from its commit index, which after a restart may lag behind acknowledged writes until
// an entry of its own term is committed.
func (r *readRounds) canAsk() bool {
	if r.l.leader == 0 {
		return false
	}
	if r.l.leader == r.n.cfg.ID && r.l.alone() {
		return r.l.termBegan()
	}
	return true
}

// termBegan reports whether this node is the leader and has committed an entry in its term.
func (l *loop) termBegan() bool { return l.barrier != 0 && l.commit >= l.barrier }

// ask sends a request with a new ID, followed by mark, for all rounds in flight.
func (r *readRounds) ask(mark ...byte) {
	r.attempts++
	r.l.raw.ReadIndex(append(r.id(r.attempts), mark...))
}

// id returns the ID of an attempt, in a new slice, because Raft retains it.
func (r *readRounds) id(attempt uint64) []byte {
	id := make([]byte, readIDBytes)
	binary.LittleEndian.PutUint64(id[0:], r.n.cfg.ID)
	binary.LittleEndian.PutUint64(id[8:], r.nonce)
	binary.LittleEndian.PutUint64(id[16:], attempt)
	return id
}

// answered returns the attempt that a response is for, or 0 if it does not count.
func (r *readRounds) answered(id []byte) uint64 {
	if len(id) < readIDBytes {
		return 0
	}
	if attempt := binary.LittleEndian.Uint64(id[16:]); attempt >= r.valid && bytes.HasPrefix(id, r.id(attempt)) {
		return attempt
	}
	return 0
}

// invalidate ensures that late responses to the attempts so far do not match.
func (r *readRounds) invalidate() {
	r.term, r.leader, r.ticks, r.valid = r.l.term, r.l.leader, 0, r.attempts+1
	for i := range r.flights {
		r.flights[i].offered = r.l.offers.highest // an offer of an earlier term may be lost
	}
}

// restart replaces all attempts with one.
func (r *readRounds) restart() {
	r.invalidate()
	r.ask()
}

// answer completes the rounds that states match if the term and leader are unchanged. If they have changed, it retries.
func (r *readRounds) answer(states []raft.ReadState) {
	if !r.current() {
		r.completeCommitted()
		r.flights, r.uncommitted = slices.Concat(r.uncommitted, r.flights), nil
		if len(r.flights) > 0 && r.canAsk() {
			r.restart()
		}
		return
	}
	for _, s := range states {
		n := 0
		for attempt := r.answered(s.RequestCtx); n < len(r.flights) && r.flights[n].first <= attempt; {
			n++
		}
		if n > 0 {
			r.ended = r.n.cfg.Now()
			r.took = max(0, r.ended-r.flights[0].began)
		}
		for _, f := range r.flights[:n] {
			f.index, r.ticks = max(s.Index, f.offered), 0
			r.uncommitted = append(r.uncommitted, f)
		}
		r.flights = slices.Delete(r.flights, 0, n)
	}
	r.completeCommitted()
}

// completeCommitted ends the rounds whose index is committed.
func (r *readRounds) completeCommitted() {
	r.uncommitted = slices.DeleteFunc(r.uncommitted, func(f flight) bool {
		committed := f.index <= r.l.commit
		if committed {
			close(f.done)
		}
		return committed
	})
}

// abandoned reports whether no reader waits for the round any more.
func (f flight) abandoned() bool { return f.readers.Load() == 0 }

// tick retries after half an election timeout without a response, and drops the rounds that have no readers left. The
// earlier attempts still count, because a far leader may need longer than that for each.
func (r *readRounds) tick() {
	r.uncommitted = slices.DeleteFunc(r.uncommitted, flight.abandoned)
	if len(r.flights) == 0 {
		return
	}
	if r.ticks++; r.ticks < max(1, r.n.cfg.ElectionTicks/2) {
		return
	}
	r.flights = slices.DeleteFunc(r.flights, flight.abandoned)
	switch {
	case len(r.flights) == 0:
		r.startRound()
	case r.canAsk():
		r.n.counters.slowReads.Add(1)
		if r.ticks = 0; r.current() {
			r.ask()
		} else {
			r.restart()
		}
	}
}
