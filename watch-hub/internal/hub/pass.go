package hub

import (
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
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

// lane is history passes and those who wait for one. Nobody waits for a pass of another lane.
type lane struct {
	behind line
	// fetching is the pass that has begun last for a range.
	fetching map[match.Range]*pass
	passes   int
}

// due tells whether somebody waits for a pass that could begin.
func (l *lane) due(passesMax int) bool { return l.behind.len() > 0 && l.passes < passesMax }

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

// forget takes a history pass off the list, and places those that waited for it to come to them.
func (c *Core) forget(p *pass) {
	delete(c.passes, p.id)
	p.lane.passes--
	for of, fetching := range p.lane.fetching {
		if fetching == p {
			delete(p.lane.fetching, of)
		}
	}
	for r := p.awaits.first(); r != nil; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.pass = placeNone, nil
		c.place(r)
	}
}

// comes tells whether a pass is on its way to where a registration stands.
func (l *lane) comes(r *registration) bool {
	p := l.fetching[r.spec.Range]
	return p != nil && r.covered >= p.matched() && r.covered <= p.upTo
}

// await lets a registration wait for the pass that comes to it, if there is one.
func (l *lane) await(r *registration) bool {
	if !l.comes(r) {
		return false
	}
	p := l.fetching[r.spec.Range]
	r.place, r.pass = placeAwaiting, p
	p.awaits.add(r)
	return true
}

// gather takes in those that a pass comes to with its next step.
func (c *Core) gather(p *pass, upTo int64) {
	for r := p.awaits.first(); r != nil && r.covered < upTo; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.pass = placeNone, nil
		if r.stream.queue.Lagging() {
			c.place(r)
			continue
		}
		p.add(r)
	}
}

// Work does one bounded step of catching up and of removing what closed streams left, and tells whether there is more to do at once.
func (c *Core) Work() bool {
	c.removeClosed()
	stepped := c.stepPasses()
	return c.catchUp() || stepped || len(c.closed) > 0
}

// stepPasses takes on the history passes whose message was too much for one step, and tells whether there were any.
func (c *Core) stepPasses() (stepped bool) {
	for _, p := range c.passes {
		if p.step == nil && p.position < p.rest.To {
			c.historyStep(p, p.rest)
			stepped = true
		}
	}
	return stepped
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

// startSweep begins a sweep at the lowest covered position of those that wait for one.
func (c *Core) startSweep() bool {
	if c.ready.len() == 0 {
		c.ready, c.late = c.late, c.ready
		for _, r := range c.ready.heap {
			r.place = placeReady
		}
	}
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		if r.covered >= c.window.Base() {
			c.sweep = newPass(0, r.covered)
			return true
		}
		// The window has moved on while it waited.
		c.ready.remove(r)
		c.place(r)
	}
	return false
}

// sweepStep takes the sweep a bounded step on, and to its end if that is reached.
func (c *Core) sweepStep() {
	p := c.sweep
	if p.position < c.window.Base() {
		c.endSweep()
		return
	}
	i := c.window.After(p.position, c.position, c.limits.StepRevisions, c.limits.StepBytes)
	taken := 0
	for r := c.ready.first(); r != nil && r.covered < i.To; r = c.ready.first() {
		if taken == c.limits.StepRegistrations {
			return // nothing is matched before all are in
		}
		taken++
		c.ready.remove(r)
		if r.stream.queue.Lagging() {
			c.place(r)
			continue
		}
		p.add(r)
	}
	c.passStep(p, i)
	if p.position >= c.position || len(p.regs) == 0 {
		c.endSweep()
	}
}

// endSweep places the sweep's registrations: those that have everything join, between two intervals. Where there are too many for one
// step the sweep goes on with the others.
func (c *Core) endSweep() {
	placed := 0
	for r := range c.sweep.regs {
		if placed == c.limits.StepRegistrations {
			return
		}
		placed++
		c.leave(r)
		c.place(r)
	}
	c.sweep = nil
	// What waited for this sweep from behind its end waits for the next one, with those that came too late.
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		c.ready.remove(r)
		r.place = placeLate
		c.late.add(r)
	}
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

// startPasses asks for history for those that wait for it, as far as the bounds allow.
func (c *Core) startPasses(l *lane) {
	for l.behind.len() > 0 {
		first := l.behind.first()
		if l.comes(first) {
			l.behind.remove(first)
			l.await(first)
			continue
		}
		if l.passes >= c.limits.Passes {
			return
		}
		l.behind.turn = first.turn + 1 // or those that begin further back could go before it for ever
		c.lastPass++
		p := newPass(c.lastPass, first.covered)
		p.upTo, p.lane = c.position, l
		ranges := c.board(p)
		if len(ranges) == 0 {
			continue
		}
		request := StartHistory{Pass: p.id, After: p.position, UpTo: p.upTo}
		for r := range ranges {
			l.fetching[r] = p
			request.Ranges = append(request.Ranges, &consensusv1.KeyRange{Key: []byte(r.Key), RangeEnd: []byte(r.End)})
		}
		c.passes[p.id] = p
		l.passes++
		c.effects = append(c.effects, request)
	}
}

// board lets a history pass take along as many of those that wait as one request may ask for, and gives their ranges.
func (c *Core) board(p *pass) map[match.Range]struct{} {
	l := p.lane
	ranges, bytes := map[match.Range]struct{}{}, 0
	for r := l.behind.first(); r != nil && r.covered >= p.position && r.covered <= p.position+c.limits.PassSpan; r = l.behind.first() {
		if _, ok := ranges[r.spec.Range]; !ok {
			bytes += len(r.spec.Key) + len(r.spec.End)
			if len(ranges) >= c.limits.PassRanges || len(ranges) > 0 && bytes > c.limits.RequestBytes {
				break
			}
		}
		l.behind.remove(r)
		if r.stream.queue.Lagging() || r.covered >= c.window.Base() {
			c.place(r)
			continue
		}
		if l.await(r) {
			continue
		}
		ranges[r.spec.Range] = struct{}{}
		p.add(r)
	}
	return ranges
}

// History takes in a message of a pass: changes in its ranges, and an interval that covers everything.
func (c *Core) History(id uint64, m *feedv1.Message) {
	p := c.passes[id]
	if p == nil || p.step != nil {
		return
	}
	i := window.Interval{From: p.position, To: min(m.GetLastRevision(), p.upTo), Revisions: m.GetRevisions()}
	if m.GetPreviousRevision() > p.position || i.To <= p.position || m.GetBodyLess() {
		c.processed(p)
		return
	}
	_, i.Revisions = split(i.Revisions, p.position)
	i.Revisions, _ = split(i.Revisions, i.To)
	c.historyStep(p, i)
}

// historyStep takes a history pass a step into an interval, and keeps what is left of it.
func (c *Core) historyStep(p *pass, i window.Interval) {
	c.gather(p, i.To)
	c.passStep(p, i)
	p.rest = window.Interval{}
	if from := p.matched(); from < i.To {
		_, rest := split(i.Revisions, from)
		p.rest = window.Interval{From: from, To: i.To, Revisions: rest}
	}
	if p.step == nil {
		c.processed(p)
	}
}

// processed ends a step of a history pass, and with the last its message. Once the window holds what is missing the pass has done its work.
func (c *Core) processed(p *pass) {
	switch {
	case c.passes[p.id] != p:
	case p.position >= c.window.Base():
		c.endPass(p)
		c.effects = append(c.effects, StopHistory{p.id})
	case p.position >= p.rest.To:
		c.effects = append(c.effects, Processed{p.id})
	}
}

// endPass places a history pass's registrations.
func (c *Core) endPass(p *pass) {
	c.forget(p)
	for r := range p.regs {
		c.leave(r)
		c.place(r)
	}
}

// HistoryEnded takes in that a pass got all it asked for, or that no node has what comes next because it is compacted.
func (c *Core) HistoryEnded(id uint64, compacted bool) {
	p := c.passes[id]
	if p == nil {
		return
	}
	if !compacted {
		c.endPass(p)
		return
	}
	c.forget(p)
	compact := c.follower.Compact()
	for r := range p.regs {
		c.leave(r)
		if r.covered+1 < compact {
			c.endCompacted(r.stream, r.id, compact)
			continue
		}
		// Either it starts above what is compacted, or the hub has not heard of the compaction yet.
		r.place = placeAgain
		c.again = append(c.again, r)
	}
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
