package hub

import (
	"maps"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// catchUpQueue is a queue of registrations together with the history scans that serve it. A registration
// never waits for a scan in another queue.
type catchUpQueue struct {
	behind waitQueue
	// fetching maps a range to the most recently started scan that reads it.
	fetching map[match.Range]*catchUpScan
	scans    int
}

// due reports whether a registration is waiting and another scan may start.
func (l *catchUpQueue) due(scansMax int) bool { return l.behind.len() > 0 && l.scans < scansMax }

// forget unregisters a history scan and reschedules the registrations that were waiting for it to reach their
// start revisions.
func (c *Core) forget(p *catchUpScan) {
	delete(c.scans, p.id)
	p.catchUpQueue.scans--
	maps.DeleteFunc(p.catchUpQueue.fetching, func(_ match.Range, fetching *catchUpScan) bool { return fetching == p })
	for r := p.awaits.first(); r != nil; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.catchUpScan = placeNone, nil
		c.place(r)
	}
}

// comes reports whether a running scan over r's key range has yet to reach r's next revision, so that r can
// join it.
func (l *catchUpQueue) comes(r *registration) bool {
	p := l.fetching[r.spec.Range]
	return p != nil && r.covered >= p.matched() && r.covered <= p.upTo
}

// await makes r wait for the running scan that will reach it, and reports whether there is one.
func (l *catchUpQueue) await(r *registration) bool {
	if !l.comes(r) {
		return false
	}
	p := l.fetching[r.spec.Range]
	r.place, r.catchUpScan = placeAwaiting, p
	p.awaits.add(r)
	return true
}

// collect adds to p the waiting registrations that its next step, ending at upTo, will reach.
func (c *Core) collect(p *catchUpScan, upTo int64) {
	for r := p.awaits.first(); r != nil && r.covered < upTo; r = p.awaits.first() {
		p.awaits.remove(r)
		r.place, r.catchUpScan = placeNone, nil
		if r.stream.queue.MustPause(r.id) {
			c.place(r)
			continue
		}
		p.add(r)
	}
}

// stepScans advances the history scans whose last message did not fit into one step. It reports
// whether there were any.
func (c *Core) stepScans() (stepped bool) {
	for _, p := range c.scans {
		if p.step == nil && p.position < p.rest.To {
			c.historyStep(p, p.rest)
			stepped = true
		}
	}
	return stepped
}

// startScans starts history scans for the registrations queued in l, up to the limit.
func (c *Core) startScans(l *catchUpQueue) {
	for l.behind.len() > 0 {
		first := l.behind.first()
		if l.comes(first) {
			l.behind.remove(first)
			l.await(first)
			continue
		}
		if l.scans >= c.limits.Scans {
			return
		}
		l.behind.round = first.round + 1 // keep later arrivals that start further back from starving the queue
		c.lastScan++
		p := newCatchUpScan(c.lastScan, first.covered)
		p.upTo, p.catchUpQueue = c.position, l
		ranges := c.board(p)
		if len(ranges) == 0 {
			continue
		}
		request := StartHistory{Scan: p.id, After: p.position, UpTo: p.upTo}
		for r := range ranges {
			l.fetching[r] = p
			request.Ranges = append(request.Ranges, &consensusv1.KeyRange{Key: []byte(r.Key), RangeEnd: []byte(r.End)})
		}
		c.scans[p.id] = p
		l.scans++
		c.effects = append(c.effects, request)
	}
}

// board adds to p as many queued registrations as fit into one request, and returns their ranges.
func (c *Core) board(p *catchUpScan) map[match.Range]struct{} {
	l := p.catchUpQueue
	ranges, bytes := map[match.Range]struct{}{}, 0
	for r := l.behind.first(); r != nil && r.covered >= p.position && r.covered <= p.position+c.limits.ScanSpan; r = l.behind.first() {
		if _, ok := ranges[r.spec.Range]; !ok {
			bytes += len(r.spec.Key) + len(r.spec.End)
			if len(ranges) >= c.limits.ScanRanges || len(ranges) > 0 && bytes > c.limits.RequestBytes {
				break
			}
		}
		l.behind.remove(r)
		if r.stream.queue.MustPause(r.id) || r.covered >= c.window.Base() {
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

// History processes a message for scan id. The message holds only the changes in the scan's ranges,
// but its interval also covers revisions without such changes.
func (c *Core) History(id uint64, m *feedv1.Message) {
	p := c.scans[id]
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

// historyStep advances a history scan by one step into i and saves the remainder.
func (c *Core) historyStep(p *catchUpScan, i window.Interval) {
	c.collect(p, i.To)
	c.scanStep(p, i)
	p.rest = window.Interval{}
	if from := p.matched(); from < i.To {
		_, rest := split(i.Revisions, from)
		p.rest = window.Interval{From: from, To: i.To, Revisions: rest}
	}
	if p.step == nil {
		c.processed(p)
	}
}

// processed is called after each step of a history scan. It ends the scan if the in-memory window holds the
// remaining changes, and otherwise requests the next message once the current one is consumed.
func (c *Core) processed(p *catchUpScan) {
	switch {
	case c.scans[p.id] != p:
	case p.position >= c.window.Base():
		c.endScan(p)
		c.effects = append(c.effects, StopHistory{p.id})
	case p.position >= p.rest.To:
		c.effects = append(c.effects, Processed{p.id})
	}
}

// endScan ends a history scan and reschedules its registrations according to how far they got.
func (c *Core) endScan(p *catchUpScan) {
	c.forget(p)
	for r := range p.regs {
		c.leave(r)
		c.place(r)
	}
}

// HistoryEnded records that scan id has received everything it requested or, if
// compacted is true, that no node has the remaining history.
func (c *Core) HistoryEnded(id uint64, compacted bool) {
	p := c.scans[id]
	if p == nil {
		return
	}
	if !compacted {
		c.endScan(p)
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
