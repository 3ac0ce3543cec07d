package hub

import (
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// Backfill is the progress of one history request that fills the gap up to revision UpTo.
type Backfill struct {
	UpTo int64
	// waste is the size of the fetched changes that no registration needed, less the size of the others.
	waste int
}

// Backfill processes a message of b's history request. Once most of the fetched changes have proved unneeded, it
// skips the rest of the gap. The live registrations then end, and the proxies register them again, so that history
// scans fetch only their key ranges.
//
// Only a node's response causes a skip. A message on the bus may come from an earlier cluster generation.
func (c *Core) Backfill(b *Backfill, m *feedv1.Message) {
	c.matchedBytes = 0
	c.Receive(m)
	fetched := (&payload{revisions: m.GetRevisions()}).size()
	b.waste += fetched - 2*min(c.matchedBytes, fetched)
	upTo := min(b.UpTo, m.GetHeadRevision())
	if c.position >= upTo || b.waste <= c.limits.WasteBytes+c.limits.WasteBytesPerWatch*c.live.Len() {
		return
	}
	for _, st := range c.streams {
		for id := range st.live {
			c.remove(st, id)
			st.queue.End(&watchv1.Ended{Id: id, Reason: ReasonSkipped})
		}
	}
	c.jump(upTo)
}
