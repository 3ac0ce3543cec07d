package hub

import (
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// pass is a walk over past changes for many registrations at once: the sweep over the window, or one over a node's history.
type pass struct {
	id uint64 // 0: the sweep
	// position is how far it has come.
	position int64
	// from is at or below what each proxy knows its registration to have covered: the beginning of what deliveries state.
	// (It may lie below where the pass began: of revisions without a match the proxy was not told.)
	from  int64
	upTo  int64 // of a history pass
	lane  *lane // of a history pass
	index *match.Index
	regs  map[*registration]struct{}
	// reach is at or above the covered position of each registration: below it some have had what others have not.
	reach int64
	// step is the one of a history pass that waits for previous values.
	step *step
	// rest is what a history pass has not matched yet of its last message.
	rest window.Interval
	// awaits are registrations of a history pass' ranges that stand further on: they go along when it has come to them.
	awaits line
}

// step is one interval of a pass.
type step struct {
	to int64
	// held counts deliveries that wait for previous values.
	held int
	// refused are those for whom there was no room, and those whose delivery no message could carry.
	refused []refusal
	// lagging: a proxy that got something takes too slowly for more.
	lagging bool
}

func newPass(id uint64, start int64) *pass {
	return &pass{id: id, position: start, from: start, index: match.NewIndex(), regs: map[*registration]struct{}{}}
}

// matched is up to where changes were matched: a registration that comes later has missed them.
func (p *pass) matched() int64 {
	if p.step != nil {
		return p.step.to
	}
	return p.position
}

func (p *pass) add(r *registration) {
	r.place, r.pass = placePassing, p
	p.regs[r] = struct{}{}
	p.index.Add(r.spec, r.stream.id, r.id)
	p.from = min(p.from, r.first)
	p.reach = max(p.reach, r.covered)
}

// leave takes a registration out of its pass, with what it has got there. A history pass without registrations ends.
func (c *Core) leave(r *registration) {
	p := r.pass
	r.covered = max(r.covered, p.position)
	r.place, r.pass = placeNone, nil
	delete(p.regs, r)
	p.index.Remove(r.spec, r.stream.id, r.id)
	if len(p.regs) == 0 && c.passes[p.id] == p {
		c.forget(p)
		c.effects = append(c.effects, StopHistory{p.id})
	}
}

// Work does one bounded step of catching up and of removing what closed streams left, and tells whether there is more to do at once.
func (c *Core) Work() bool {
	c.removeClosed()
	stepped := c.stepPasses()
	return c.catchUp() || stepped || len(c.closed) > 0
}

func (c *Core) catchUp() bool {
	if !c.follower.Started() {
		return false
	}
	c.startPasses(&c.near)
	c.startPasses(&c.far)
	if c.sweep == nil && !c.startSweep() {
		return false
	}
	c.sweepStep()
	return c.sweep != nil || c.ready.len()+c.late.len() > 0 || c.near.due(c.limits.Passes) || c.far.due(c.limits.Passes)
}

// passStep matches an interval for a pass, or as much of it as fits, and delivers it. Where previous values are missing, a history pass waits
// for them before it goes on; the sweep, which is for all proxies, goes on without those who want them.
func (c *Core) passStep(p *pass, i window.Interval) {
	shares, to := c.plan(p, i)
	s := &step{to: to}
	var held []*delivery
	for _, share := range shares {
		g := share.group
		payload := c.payload(g, share.revisions, func(st *stream) int { return st.pastBytes })
		g.Streams(func(id uint64, ids []uint64) {
			st := c.streams[id]
			if st == nil { // it was closed
				return
			}
			if p.reach >= to {
				if ids = st.below(ids, to); len(ids) == 0 {
					return
				}
			}
			d := &delivery{stream: st, spec: g.Spec(), from: p.from, to: to, ids: ids, payload: payload}
			switch {
			case payload.missing == 0:
				c.deliverPast(s, d)
			case st.pastBytes >= c.limits.HeldBytes:
				s.refused = append(s.refused, refusal{st, ids, 0})
			default:
				d.held = d.size() + payload.missing*share.valueBytes
				st.pastBytes += d.held
				held = append(held, d)
			}
		})
	}
	for _, d := range held {
		d.payload.waiting = append(d.payload.waiting, d)
		if p.id != 0 {
			d.pass = p
			s.held++
			continue
		}
		for _, id := range d.ids {
			r := d.stream.regs[id]
			c.leave(r)
			r.place = placeHeld
		}
	}
	if s.held > 0 {
		p.step = s
		return
	}
	c.finishStep(p, s)
}

// deliverPast puts a delivery of a pass into its queue, and notes in the step who did not get it.
func (c *Core) deliverPast(s *step, d *delivery) {
	d.ids = d.stream.present(d.ids)
	switch {
	case len(d.ids) == 0:
	case d.dropped:
		s.refused = append(s.refused, refusal{d.stream, d.ids, 0})
	case d.payload.size() > c.limits.DeliveryBytes:
		s.refused = append(s.refused, refusal{d.stream, d.ids, d.payload.end()})
	case !d.stream.queue.Deliver(d.message(), false, d.size()):
		s.refused = append(s.refused, refusal{d.stream, d.ids, 0})
	}
	s.lagging = s.lagging || d.stream.queue.Lagging()
}

// below leaves of the ids those whose covered position lies below a revision.
func (st *stream) below(ids []uint64, to int64) []uint64 {
	var left []uint64
	for _, id := range ids {
		if st.regs[id].covered < to {
			left = append(left, id)
		}
	}
	return left
}

// finishStep moves a pass on. Registrations for which there was no room, or whose queue has become too long for catching up, are parked.
func (c *Core) finishStep(p *pass, s *step) {
	p.step = nil
	for _, refused := range s.refused {
		if refused.compact > 0 {
			c.giveUp(refused)
			continue
		}
		for _, id := range refused.ids {
			if r := refused.stream.regs[id]; r != nil && r.pass == p {
				c.park(r) // at the position before this step
			}
		}
	}
	p.position = s.to
	if !s.lagging {
		return
	}
	for r := range p.regs {
		if r.stream.queue.Lagging() {
			c.park(r)
		}
	}
}

func (c *Core) park(r *registration) {
	c.leave(r)
	r.place = placeParked
	r.stream.parked[r] = struct{}{}
}

// resume delivers what was held of a pass, now that its previous values have come, or refuses it if it was dropped.
func (c *Core) resume(d *delivery) {
	d.stream.pastBytes -= d.held
	d.uncount()
	c.learn(d)
	if p := d.pass; p != nil {
		c.deliverPast(p.step, d)
		if p.step.held--; p.step.held == 0 {
			c.finishStep(p, p.step)
			c.processed(p)
		}
		return
	}
	var s step
	c.deliverPast(&s, d)
	refused := len(s.refused) > 0
	if refused && s.refused[0].compact > 0 {
		c.giveUp(s.refused[0])
		return
	}
	for _, id := range d.ids {
		r := d.stream.regs[id]
		if r == nil || r.place != placeHeld {
			continue
		}
		if !refused {
			r.covered = max(r.covered, d.to)
		}
		c.place(r)
	}
}
