package propose

import (
	"cmp"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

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

// Applied records that an entry of term was applied and that all outcomes up to it were resolved.
// Writes that still wait from an earlier term are lost; see the package comment.
func (p *Packer) Applied(term uint64) {
	p.mu.Lock()
	if term <= p.term {
		p.mu.Unlock()
		return
	}
	p.term = term
	p.settle()
}

// Jumped records that a snapshot was installed, so no outcomes up to its index will arrive.
func (p *Packer) Jumped(index uint64) {
	p.mu.Lock()
	p.jumped = max(p.jumped, index)
	p.settle()
}

// stands records the log position at which Raft accepted a pack. It also fails the pack if a snapshot or an
// entry of a later term has meanwhile made its outcome unavailable.
func (p *Packer) stands(b *pack, position raftnode.Position) {
	p.mu.Lock()
	b.position = position
	p.settle()
}

// refuse fails all writes of a pack that Raft did not accept.
func (p *Packer) refuse(b *pack, err error) {
	p.mu.Lock()
	waiters := p.take(b)
	p.mu.Unlock()
	if !errors.Is(err, ErrElsewhere) && !errors.Is(err, rpctypes.ErrGRPCStopped) {
		p.failed.Add(uint64(len(waiters)))
	}
	answer(waiters, err, true)
}

// settle fails the packs for which apply will deliver no outcome. The caller holds the lock, and
// settle releases it.
func (p *Packer) settle() {
	var lost, open []*waiter
	for b := range p.packs {
		switch {
		case b.position == raftnode.Position{}:
		case b.position.Index <= p.jumped:
			open = append(open, p.take(b)...)
		case b.position.Term < p.term:
			lost = append(lost, p.take(b)...)
		}
	}
	p.mu.Unlock()
	p.failed.Add(uint64(len(open) + len(lost)))
	answer(open, rpctypes.ErrGRPCTimeoutDueToLeaderFail, false)
	answer(lost, ErrLost, true)
}

// Sweep fails the proposed and queued writes that have timed out.
func (p *Packer) Sweep() {
	now, term := p.cfg.Now(), p.cfg.Raft.Term()
	var late []*waiter
	p.mu.Lock()
	for _, w := range p.waiting {
		if now-w.at > p.cfg.Timeout {
			p.forget(w)
			late = append(late, w)
		}
	}
	queuedLate := p.backlog.takeOlder(now - p.cfg.Timeout)
	p.mu.Unlock()
	p.failed.Add(uint64(len(late) + len(queuedLate)))
	slices.SortFunc(late, func(a, b *waiter) int { return cmp.Compare(a.id, b.id) }) // a simulation must be repeatable
	for _, w := range late {
		w.done(Outcome{ID: w.id, Err: timeoutError(term != w.term)})
	}
	for _, q := range queuedLate {
		q.Done(Outcome{Err: rpctypes.ErrGRPCTimeout, NotProposed: true})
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
	p.waiting, p.packs = map[uint64]*waiter{}, map[*pack]struct{}{}
	p.mu.Unlock()
	for _, w := range waiting {
		w.done(Outcome{ID: w.id, Err: errors.Join(rpctypes.ErrGRPCStopped, errEnded)})
	}
	for _, q := range queue {
		q.Done(Outcome{Err: rpctypes.ErrGRPCStopped, NotProposed: true})
	}
}

// forget removes a waiter, and releases its pack's in-flight budget if it was the last. The caller
// holds the lock.
func (p *Packer) forget(w *waiter) {
	delete(p.waiting, w.id)
	w.pack.open--
	invariants.Check(w.pack.open >= 0, "a write got two outcomes")
	if w.pack.open == 0 {
		delete(p.packs, w.pack)
		p.inFlightBytes -= w.pack.bytes
		invariants.Check(p.inFlightBytes >= 0, "the bytes of a pack were released twice")
		p.Resume()
	}
}

// take removes and returns the waiters of a pack, in order. The caller holds the lock.
func (p *Packer) take(b *pack) []*waiter {
	var waiters []*waiter
	for id := b.first; id != b.first+b.n; id++ {
		if w, ok := p.waiting[id]; ok {
			p.forget(w)
			waiters = append(waiters, w)
		}
	}
	return waiters
}

func answer(waiters []*waiter, err error, notProposed bool) {
	for _, w := range waiters {
		w.done(Outcome{ID: w.id, Err: err, NotProposed: notProposed})
	}
}
