package decider_test

// This file simulates the clients' keepalives and revokes, and checks the responses.

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
)

// keepAlive handles a keepalive at the process.
func (p *process) keepAlive(id int64, r *record, sent time.Duration) {
	p.consider(id, r, sent, p.clock())
}

// consider answers a keepalive. With a long election timeout, one that has to wait is considered again.
func (p *process) consider(id int64, r *record, sent, arrived time.Duration) {
	w, start := p.world, p.starts
	if p.core.Exists(p.clock(), id) && w.leases[id] == nil && w.last[id] == r && w.mustKnowOfEnd(p, r, sent) {
		w.failf("%s vouched for lease %d, which had ended", p.name, id)
	}
	verdict, _ := p.core.KeepAlive(p.clock(), arrived, id)
	if verdict == decider.Wait && p.clock()-arrived < p.timing.Election/2 {
		w.after(w.between(50*time.Millisecond, 300*time.Millisecond), func() {
			if p.starts == start {
				p.when(func() { p.consider(id, r, sent, arrived) })
			}
		})
	}
	if verdict != decider.Known {
		return
	}
	switch {
	case w.leases[id] == r:
		w.acknowledged++
		r.sent = max(r.sent, sent)
		r.renewed = w.now
	case w.last[id] == r && r.stopped == p.instance && r.epoch == p.core.Epoch():
		w.failf("a keepalive of lease %d was acknowledged after %s had stopped it and it was revoked", id, p.name)
	case w.last[id] == r && r.answered > 0 && sent >= r.answered:
		w.failf("%s acknowledged a keepalive of lease %d that was sent after the answer to its revoke", p.name, id)
	}
}

// mustKnowOfEnd reports whether a request that was sent at the given time must not find a lease that is gone.
func (w *world) mustKnowOfEnd(p *process, r *record, sent time.Duration) bool {
	return r.expired || r.stopped == p.instance && r.epoch == p.core.Epoch() || r.answered > 0 && sent >= r.answered
}

// stop blocks renewals at the process and, if that succeeds, sends the revoke to the consensus tier.
// The revoke applies to the blocked grant, which may not be the one that the client knows. It may be
// lost, which the proxy sometimes reports.
func (p *process) stop(id int64, r *record) {
	w := p.world
	w.tickets++
	ticket := w.tickets
	if verdict, err := p.core.Stop(p.clock(), id, ticket, 0); verdict != decider.Known || err != nil || w.leases[id] != r {
		return
	}
	w.stopped++
	instance, epoch := p.instance, p.core.Epoch()
	stopped, _ := p.core.Lease(id)
	if w.chance(30) {
		w.toStart(p, p.starts, func() { p.over(id, ticket) })
		return
	}
	if d, ok := w.delay(); ok {
		w.after(d, func() {
			if r := w.leases[id]; w.majority && r != nil && r.sequence == stopped.Granted {
				r.stopped, r.epoch = instance, epoch
				w.remove(id, false)
				w.revoked(id, r, ticket, epoch, w.view.GetEpoch())
			}
		})
	}
}

// revoked simulates the proxy after a lease was revoked in the given epoch. If the block is from an
// earlier epoch, the proxy also blocks the current owner before it responds. No keepalive sent after
// the response may be acknowledged.
func (w *world) revoked(id int64, r *record, ticket, stopped, epoch uint64) {
	if stopped >= epoch {
		r.answered = w.now
		w.probe(id, r, w.now+3*time.Second)
		return
	}
	if p := w.named(w.owner(id).GetName()); p != nil {
		w.toStart(p, p.starts, func() {
			verdict, err := p.core.Stop(p.clock(), id, ticket, 0)
			if err == nil && (verdict == decider.Known || verdict == decider.Unknown) {
				stopped = p.core.Epoch()
				w.again++
				p.over(id, ticket)
			}
		})
	}
	w.after(100*time.Millisecond, func() { w.revoked(id, r, ticket, stopped, epoch) })
}

// probe sends keepalives of a lease that is gone, to any process.
func (w *world) probe(id int64, r *record, until time.Duration) {
	if w.now >= until || w.last[id] != r {
		return
	}
	sent, p := w.now, w.processes[w.rand.IntN(len(w.processes))]
	if d, ok := w.delay(); ok {
		w.after(d, func() { p.when(func() { p.keepAlive(id, r, sent) }) })
	}
	w.after(w.between(time.Millisecond, 100*time.Millisecond), func() { w.probe(id, r, until) })
}

// over reports that a revoke is no longer in flight. settle then reads the state of the lease.
func (p *process) over(id int64, ticket uint64) {
	p.core.Over(p.clock(), id, ticket)
	p.settle(id)
}

func (p *process) settle(id int64) {
	w, began, start := p.world, p.clock(), p.starts
	p.toCluster(func() {
		sequence := w.sequence()
		w.toStart(p, start, func() { p.core.Resume(began, id, sequence) })
	})
}
