package hub

import (
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// catchUpScan is a catch-up scan shared by many registrations. It reads either the window or a
// node's history.
type catchUpScan struct {
	id uint64 // 0 for the window scan
	// position is the revision up to which the scan has delivered.
	position int64
	// from is the revision at which every delivery's interval starts. It is at or below the revision that the
	// proxy has reached for each registration. It may be below the start of the scan, because the proxy is
	// not notified of revisions without a match.
	from         int64
	upTo         int64         // history scan only
	catchUpQueue *catchUpQueue // history scan only
	index        *match.Index
	regs         map[*registration]struct{}
	// reach is at least the highest revision that any of the scan's registrations already has. Changes up to
	// reach may therefore be duplicates for some of them.
	reach int64
	// step is the step of a history scan that is waiting for previous values, if any.
	step *step
	// rest is the part of a history scan's last message that has not been matched yet.
	rest window.Interval
	// awaits holds registrations that watch a range of this history scan but start at a later revision. They
	// are added when the scan reaches that revision.
	awaits waitQueue
}

// step tracks the deliveries for one bounded batch of a scan's revisions, which ends at revision to.
type step struct {
	to int64
	// held is the number of deliveries that wait for previous values.
	held int
	// refused lists the registrations whose delivery overflowed a buffer or was too large for any
	// message.
	refused []refusal
	// lagging is true if the queue of a stream that received a delivery is lagging.
	lagging bool
}

func newCatchUpScan(id uint64, start int64) *catchUpScan {
	return &catchUpScan{id: id, position: start, from: start, index: match.NewIndex(), regs: map[*registration]struct{}{}}
}

// matched returns the revision up to which the scan has matched changes. A registration added now
// would miss those changes.
func (p *catchUpScan) matched() int64 {
	if p.step != nil {
		return p.step.to
	}
	return p.position
}

func (p *catchUpScan) add(r *registration) {
	r.place, r.catchUpScan = placeScanning, p
	p.regs[r] = struct{}{}
	p.index.Add(r.spec, r.stream.id, r.id)
	p.from = min(p.from, r.first)
	p.reach = max(p.reach, r.covered)
}

// leave removes r from its scan and records its progress. It stops a history scan that has no
// registrations left.
func (c *Core) leave(r *registration) {
	p := r.catchUpScan
	r.covered = max(r.covered, p.position)
	r.place, r.catchUpScan = placeNone, nil
	delete(p.regs, r)
	p.index.Remove(r.spec, r.stream.id, r.id)
	if len(p.regs) == 0 && c.scans[p.id] == p {
		c.forget(p)
		c.effects = append(c.effects, StopHistory{p.id})
	}
}

// Work performs one bounded step of catch-up and of cleanup after closed streams. It reports
// whether more work is ready.
func (c *Core) Work() bool {
	c.removeClosed()
	stepped := c.stepScans()
	return c.catchUp() || stepped || len(c.closed) > 0
}

func (c *Core) catchUp() bool {
	if !c.follower.Started() {
		return false
	}
	c.startScans(&c.near)
	c.startScans(&c.far)
	if c.windowScan == nil && !c.startWindowScan() {
		return false
	}
	c.windowScanStep()
	return c.windowScan != nil || c.ready.len()+c.late.len() > 0 || c.near.due(c.limits.Scans) || c.far.due(c.limits.Scans)
}

// scanStep matches and delivers as much of i as fits into one step. If previous values are missing,
// a history scan waits for them. The window scan serves all proxies, so it continues without the
// registrations that need them.
func (c *Core) scanStep(p *catchUpScan, i window.Interval) {
	shares, to := c.previous.plan(p, i)
	s := &step{to: to}
	var held []*delivery
	for _, share := range shares {
		g := share.group
		payload := c.previous.payload(g, share.revisions, func(st *stream) int { return st.pastBytes })
		g.Streams(func(id uint64, ids []uint64) {
			st := c.streams[id]
			if st == nil { // the stream was closed
				return
			}
			if p.reach >= to {
				ids = without(ids, func(id uint64) bool { return st.regs[id].covered >= to })
				if len(ids) == 0 {
					return
				}
			}
			d := &delivery{stream: st, spec: g.Spec(), from: p.from, to: to, ids: ids, payload: payload}
			switch {
			case payload.missing == 0:
				s.deliver(d, c.limits.DeliveryBytes)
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
			d.catchUpScan = p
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

// deliver queues a catch-up delivery and records in s the registrations that did not receive
// it.
func (s *step) deliver(d *delivery, maxBytes int) {
	d.ids = without(d.ids, func(id uint64) bool { return d.stream.regs[id] == nil })
	switch {
	case len(d.ids) == 0:
	case d.dropped:
		s.refused = append(s.refused, refusal{d.stream, d.ids, 0})
	case d.payload.size() > d.bytesMax(maxBytes):
		s.refused = append(s.refused, refusal{d.stream, d.ids, d.payload.end()})
	case !d.stream.queue.Deliver(d.message(), false, d.size()):
		s.refused = append(s.refused, refusal{d.stream, d.ids, 0})
	}
	s.lagging = s.lagging || d.stream.queue.Lagging()
}

// finishStep advances p past step s. It pauses (parks) registrations whose delivery overflowed a buffer or
// that have much in a lagging send queue, and ends those whose delivery was too large for any message.
func (c *Core) finishStep(p *catchUpScan, s *step) {
	p.step = nil
	for _, refused := range s.refused {
		if refused.compact > 0 {
			c.giveUp(refused)
			continue
		}
		for _, id := range refused.ids {
			if r := refused.stream.regs[id]; r != nil && r.catchUpScan == p {
				c.park(r) // at the position before this step
			}
		}
	}
	p.position = s.to
	if !s.lagging {
		return
	}
	for r := range p.regs {
		if r.stream.queue.MustPause(r.id) {
			c.park(r)
		}
	}
}

func (c *Core) park(r *registration) {
	c.leave(r)
	r.place = placeParked
	r.stream.parked[r] = struct{}{}
}

// resume queues a held catch-up delivery whose previous values have arrived, or rejects it if it
// was dropped.
func (c *Core) resume(d *delivery) {
	d.stream.pastBytes -= d.held
	d.uncount()
	d.learn(c.limits.HeldBytes)
	if p := d.catchUpScan; p != nil {
		p.step.deliver(d, c.limits.DeliveryBytes)
		if p.step.held--; p.step.held == 0 {
			c.finishStep(p, p.step)
			c.processed(p)
		}
		return
	}
	var s step
	s.deliver(d, c.limits.DeliveryBytes)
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
