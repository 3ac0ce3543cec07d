package decider

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
)

const (
	// renewalBlocksMax limits the number of concurrent renewal blocks. A block suspends the renewals of a
	// lease while a client revokes it.
	renewalBlocksMax = 1 << 16
	// StoppedFor is the minimum duration of a renewal block whose revoke has no known outcome.
	StoppedFor = 10 * time.Second
)

// ErrTooManyRenewalBlocks is returned when too many leases are being revoked at once.
var ErrTooManyRenewalBlocks = errors.New("decider: too many concurrent lease revokes; retry later")

// stop is a renewal block: it suspends the renewals of a lease while a client's revoke may be in flight.
// ticket is the proxy's unique ID for that revoke.
type stop struct {
	ticket uint64
	// granted is the lease sequence of the grant. It distinguishes the blocked lease from a later one with
	// the same ID.
	granted uint64
	// until is when the block times out. over is when the proxy reported that the revoke is no
	// longer in flight, or 0.
	until, over time.Duration
}

// due reports whether the block timed out, or its revoke was reported as over, by began. A linearizable read
// that started at began may then end the block.
func (s stop) due(began time.Duration) bool {
	return s.over > 0 && s.over <= began || s.until <= began
}

// Stop blocks renewals of a lease, if the verdict is Known, until the outcome of the revoke with
// this ticket is known. The verdict is also Wait while a former owner may still acknowledge
// keepalives.
//
// Each revoke has its own block, which ends with the revoke or with the lease and does not affect a
// later lease with the same ID. Without an outcome it lasts for the longer of revoke and
// StoppedFor. The only error is ErrTooManyRenewalBlocks.
func (c *Core) Stop(now time.Duration, id int64, ticket uint64, revoke time.Duration) (Verdict, error) {
	lease, verdict := c.judge(now, id)
	switch {
	case verdict != Known:
		return verdict, nil
	case c.Epoch() > 1 && now < c.memberships.Settled(id):
		return Wait, nil // a former owner may still acknowledge; epoch 1 has none
	}
	blocks, until := c.blocks.byLease[id], now+max(revoke, StoppedFor)
	if i := slices.IndexFunc(blocks, func(s stop) bool { return s.ticket == ticket }); i >= 0 {
		blocks[i].until = until
		return Known, nil
	}
	if c.blocks.count >= renewalBlocksMax {
		return Wait, ErrTooManyRenewalBlocks
	}
	c.blocks.count++
	c.blocks.byLease[id] = append(blocks, stop{ticket: ticket, granted: lease.Granted, until: until})
	c.clocks.Stop(id)
	return Known, nil
}

// Over records that the revoke identified by ticket had no effect and is no longer in flight.
func (c *Core) Over(now time.Duration, id int64, ticket uint64) {
	blocks := c.blocks.byLease[id]
	if i := slices.IndexFunc(blocks, func(s stop) bool { return s.ticket == ticket }); i >= 0 {
		blocks[i].over = now
	}
}

// Stopped returns up to limit leases with a renewal block that has timed out or whose revoke is over. The
// caller then makes a linearizable read, or a write if MayBeInLog says so, and passes its result to Resume.
func (c *Core) Stopped(now time.Duration, limit int) []int64 {
	var ids []int64
	for id, blocks := range c.blocks.byLease {
		if len(ids) < limit && slices.ContainsFunc(blocks, func(s stop) bool { return s.due(now) }) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// MayBeInLog reports whether one of the leases has a block that timed out without an outcome. Its revoke may be in the
// log and not yet committed, which a read does not show. While the leases are paused, nothing is renewed anyway.
func (c *Core) MayBeInLog(now time.Duration, ids []int64) bool {
	timedOut := func(s stop) bool { return s.over == 0 && s.until <= now }
	return !c.paused() && slices.ContainsFunc(ids, func(id int64) bool {
		return slices.ContainsFunc(c.blocks.byLease[id], timedOut)
	})
}

// Resume ends the renewal blocks of a lease that had timed out, or whose revoke was over, by began. began and
// sequence are the start time and the lease sequence of a linearizable read. It does nothing if the read is
// ahead of the local lease table, because the table determines whether the lease still exists.
func (c *Core) Resume(began time.Duration, id int64, sequence uint64) {
	if sequence > c.sequence {
		return
	}
	c.blocks.keep(id, slices.DeleteFunc(slices.Clone(c.blocks.byLease[id]), func(s stop) bool { return s.due(began) }))
}

// renewalBlocks holds the blocks of client revokes that may be in flight, and applies them to the
// lease timers.
type renewalBlocks struct {
	clocks *expiry.Clocks
	// byLease lists blocks oldest first. All blocks of an ID belong to its current lease.
	byLease map[int64][]stop
	count   int // total number of blocks
}

// keep replaces the renewal blocks of a lease with a subset of them.
func (b *renewalBlocks) keep(id int64, blocks []stop) {
	b.count -= len(b.byLease[id]) - len(blocks)
	if len(blocks) > 0 {
		b.byLease[id] = blocks
		return
	}
	delete(b.byLease, id)
	b.clocks.Resume(id)
}

// dropStale ends the renewal blocks of leases that a new table shows as gone or replaced.
func (b *renewalBlocks) dropStale() {
	for id, blocks := range b.byLease {
		if lease, ok := b.clocks.Get(id); !ok || lease.Granted != blocks[0].granted {
			b.keep(id, nil)
		}
	}
}

// reapply blocks renewals of a lease again if it still has a renewal block. Call it after a takeover or a
// cancelled expiry, which make the lease renewable.
func (b *renewalBlocks) reapply(id int64) {
	if len(b.byLease[id]) > 0 {
		b.clocks.Stop(id)
	}
}
