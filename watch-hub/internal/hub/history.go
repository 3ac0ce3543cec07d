package hub

import (
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// catchUpQueue is a queue of registrations together with the history passes that serve it. A registration
// never waits for a pass in another lane.
type catchUpQueue struct {
	behind waitQueue
	// fetching maps a range to the most recently started pass that reads it.
	fetching map[match.Range]*catchUpScan
	passes   int
}

// due reports whether a registration is waiting and another pass may start.
func (l *catchUpQueue) due(passesMax int) bool { return l.behind.len() > 0 && l.passes < passesMax }

// forget unregisters a history pass and places the registrations that were waiting for it to reach
// them.
func (c *Core) forget(p *catchUpScan) {
	delete(c.passes, p.id)
	p.catchUpQueue.passes--
	for of, fetching := range p.catchUpQueue.fetching {
		if fetching == p {
			delete(p.catchUpQueue.fetching, of)
		}
	}
	for r := p.awaits.first(); r != nil; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.catchUpScan = placeNone, nil
		c.place(r)
	}
}

// comes reports whether a running pass over r's range will reach r's position.
func (l *catchUpQueue) comes(r *registration) bool {
	p := l.fetching[r.spec.Range]
	return p != nil && r.covered >= p.matched() && r.covered <= p.upTo
}

// await makes r wait for the running pass that will reach it, and reports whether there is one.
func (l *catchUpQueue) await(r *registration) bool {
	if !l.comes(r) {
		return false
	}
	p := l.fetching[r.spec.Range]
	r.place, r.catchUpScan = placeAwaiting, p
	p.awaits.add(r)
	return true
}

// gather adds to p the waiting registrations that its next step, ending at upTo, will reach.
func (c *Core) gather(p *catchUpScan, upTo int64) {
	for r := p.awaits.first(); r != nil && r.covered < upTo; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.catchUpScan = placeNone, nil
		if r.stream.queue.Lagging() {
			c.place(r)
			continue
		}
		p.add(r)
	}
}

// stepPasses advances the history passes whose last message did not fit into one step. It reports
// whether there were any.
func (c *Core) stepPasses() (stepped bool) {
	for _, p := range c.passes {
		if p.step == nil && p.position < p.rest.To {
			c.historyStep(p, p.rest)
			stepped = true
		}
	}
	return stepped
}

// startPasses starts history passes for the registrations queued in l, up to the limit.
func (c *Core) startPasses(l *catchUpQueue) {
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
		l.behind.turn = first.turn + 1 // keep later arrivals that start further back from starving the queue
		c.lastPass++
		p := newCatchUpScan(c.lastPass, first.covered)
		p.upTo, p.catchUpQueue = c.position, l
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

// board adds to p as many queued registrations as fit into one request, and returns their ranges.
func (c *Core) board(p *catchUpScan) map[match.Range]struct{} {
	l := p.catchUpQueue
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

// History processes a message for pass id. The message holds only the changes in the pass's ranges,
// but its interval also covers revisions without such changes.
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

// historyStep advances a history pass by one step into i and saves the remainder.
func (c *Core) historyStep(p *catchUpScan, i window.Interval) {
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

// processed follows each step of a history pass. It ends the pass if the window holds the remaining
// changes, and otherwise requests the next message once the current one is consumed.
func (c *Core) processed(p *catchUpScan) {
	switch {
	case c.passes[p.id] != p:
	case p.position >= c.window.Base():
		c.endPass(p)
		c.effects = append(c.effects, StopHistory{p.id})
	case p.position >= p.rest.To:
		c.effects = append(c.effects, Processed{p.id})
	}
}

// endPass ends a history pass and places its registrations.
func (c *Core) endPass(p *catchUpScan) {
	c.forget(p)
	for r := range p.regs {
		c.leave(r)
		c.place(r)
	}
}

// HistoryEnded records that pass id has received everything it requested or, if
// compacted is true, that no node has the remaining history.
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
		// Either r starts above the compacted history, or the hub has not seen the compaction yet.
		r.place = placeAgain
		c.again = append(c.again, r)
	}
}
