package raftnode

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Condition is the state of a member's own storage. The zero value is a healthy member. DESIGN.md
// describes the protocol.
type Condition struct {
	// Fault, if not nil, is why the member must not lead while another one can.
	Fault error
	// LowSpace means that Fault includes a lack of disk space. The member then accepts no entries
	// from its leader unless the leader has restricted writes.
	LowSpace bool
	// HeadroomBytes limits the size of the entries accepted from the leader until the next SetCondition,
	// including those not yet written. Without LowSpace, 0 means no limit.
	HeadroomBytes int64
}

// A follower reports its Condition in the Index of its heartbeat responses, and a leader announces
// restricted or stalled writes in the LogTerm of its heartbeats. Raft uses neither field there. Members
// ignore a flag that they do not know.
const (
	flagFaulty   = 1 << 0
	flagLowSpace = 1 << 1

	flagRestricted = 1 << 0
	flagStalled    = 1 << 1
)

const (
	// pauseAfterTicks is how long a member that is low on space still accepts entries, so that
	// reads in progress can reach their read index.
	pauseAfterTicks = 3
	// campaignAfterTimeouts is how many election timeouts a faulty or degraded member waits before
	// campaigning. It must campaign eventually, because its log may be the only one that can win.
	campaignAfterTimeouts = 2
)

// sharedCondition is the part of the condition that other goroutines read or write.
type sharedCondition struct {
	own       atomic.Pointer[Condition]
	headroom  atomic.Int64
	unwritten atomic.Int64 // bytes of the entries that wait for the append goroutine
	// restricted is whether this node is the leader and refuses writes that need disk space. restrictedIfLow
	// is whether it would if it were low on space itself; it is computed in advance so that the restriction
	// starts at once instead of at the next tick.
	restricted, restrictedIfLow atomic.Bool
}

// conditions is the loop's knowledge of its own condition and, on a leader, of its peers'.
type conditions struct {
	n *Node
	l *loop

	lowTicks         int  // since this member became low on space
	leaderlessTicks  int  // since a leader was last known
	leaderRestricted bool // as of the leader's last heartbeat

	// The fields below are reset whenever this node is not the leader.
	leadTicks    int
	nextHandOver int // in leadTicks
	reports      map[uint64]report
	// regained is closed when a peer is no longer low on space.
	regained chan struct{}
}

// report is a peer's last heartbeat response.
type report struct {
	flags uint64
	at    int // in leadTicks
}

// SetCondition replaces the member's condition. It never blocks.
func (n *Node) SetCondition(c Condition) {
	n.condition.headroom.Store(c.HeadroomBytes - n.condition.unwritten.Load())
	n.condition.own.Store(&c)
}

// Fault returns the Fault of the member's current Condition.
func (n *Node) Fault() error {
	if c := n.condition.own.Load(); c != nil {
		return c.Fault
	}
	return nil
}

// WritesRestricted reports whether this node leads and no quorum has disk space. The caller must then
// propose only what frees space or keeps the cluster running.
func (n *Node) WritesRestricted() bool {
	return n.condition.restricted.Load() || n.condition.restrictedIfLow.Load() && n.lowSpace()
}

func (n *Node) lowSpace() bool {
	c := n.condition.own.Load()
	return c != nil && c.LowSpace
}

// admits records the disk space and fault flags in a peer's message and reports whether raft may see the
// message.
func (c *conditions) admits(m *raftpb.Message) bool {
	switch m.GetType() { //nolint:exhaustive // other messages do not depend on the condition
	case raftpb.MsgHeartbeat:
		if m.GetTerm() >= c.l.term {
			c.leaderRestricted = m.GetLogTerm()&flagRestricted != 0
			c.n.status.stall.reported = m.GetLogTerm()&flagStalled != 0
			c.l.assess()
		}
	case raftpb.MsgHeartbeatResp:
		if c.l.state == raft.StateLeader && m.GetTerm() == c.l.term {
			c.note(m.GetFrom(), m.GetIndex())
		}
	case raftpb.MsgTimeoutNow:
		return c.l.verdict().TakeOver == nil
	case raftpb.MsgApp:
		return c.admitsEntries(m.GetEntries())
	}
	return true
}

// admitsEntries reports whether an append from the leader may be accepted, and subtracts its size from what
// remains of Condition.HeadroomBytes.
func (c *conditions) admitsEntries(entries []*raftpb.Entry) bool {
	own := c.n.condition.own.Load()
	if own == nil || !own.LowSpace && own.HeadroomBytes == 0 {
		return true
	}
	if own.LowSpace && c.l.verdict().Entries != nil {
		return false
	}
	bytes, left := storedBytes(entries), c.n.condition.headroom.Load()
	// A healthy member must make progress even if one message exceeds all of its headroom.
	first := !own.LowSpace && left == own.HeadroomBytes
	if bytes > max(left, 0) && !first {
		return false
	}
	c.n.condition.headroom.Add(-bytes)
	return true
}

// storedBytes estimates the size of entries in the log.
func storedBytes(entries []*raftpb.Entry) (bytes int64) {
	const overheadBytes = 64
	for _, e := range entries {
		bytes += overheadBytes + int64(len(e.GetData()))
	}
	return bytes
}

func (c *conditions) note(peer, flags uint64) {
	if c.has(peer, flagLowSpace) && flags&flagLowSpace == 0 && c.regained != nil {
		close(c.regained)
		c.regained = nil
	}
	c.reports[peer] = report{flags: flags, at: c.leadTicks}
}

// has reports whether a peer's last report has the flag.
func (c *conditions) has(peer, flag uint64) bool { return c.reports[peer].flags&flag != 0 }

// justHeard reports whether a peer has answered one of this leader's last heartbeats.
func (c *conditions) justHeard(peer uint64) bool {
	r, ok := c.reports[peer]
	return ok && c.leadTicks-r.at <= quietTicks
}

// spaceRegained returns a channel that is closed when a peer is no longer low on space.
func (c *conditions) spaceRegained() <-chan struct{} {
	if c.regained == nil {
		c.regained = make(chan struct{})
	}
	return c.regained
}

// releases adds this member's disk space and fault flags to a message for a peer and reports whether it may
// be sent.
func (c *conditions) releases(m *raftpb.Message) bool {
	switch m.GetType() { //nolint:exhaustive // other messages do not depend on the condition
	case raftpb.MsgHeartbeat:
		status := c.n.MemberStatus()
		if status.Judge().KeepLeading != nil {
			return false
		}
		if status.WritesRestricted {
			m.LogTerm = new(uint64(flagRestricted))
		}
		if status.WritesStalled {
			m.LogTerm = new(m.GetLogTerm() | flagStalled)
		}
	case raftpb.MsgHeartbeatResp:
		if status := c.n.MemberStatus(); status.LowSpace {
			m.Index = new(uint64(flagFaulty | flagLowSpace))
		} else if status.Fault != nil {
			m.Index = new(uint64(flagFaulty))
		}
	case raftpb.MsgPreVote:
		return c.l.verdict().Lead == nil || c.leaderlessTicks > campaignAfterTimeouts*c.n.cfg.ElectionTicks
	case raftpb.MsgApp:
		// A peer that is low on space would drop it, unless writes are restricted.
		accepted := !c.has(m.GetTo(), flagLowSpace) || c.n.WritesRestricted()
		return accepted && c.l.verdict().KeepLeading == nil
	}
	return true
}

// tick advances the counters and, on a leader, acts on the conditions of its peers.
func (c *conditions) tick() {
	if c.lowTicks++; !c.n.lowSpace() {
		c.lowTicks = 0
	}
	if c.leaderlessTicks++; c.l.leader != 0 {
		c.leaderlessTicks = 0
	}
	if c.l.state != raft.StateLeader {
		return
	}
	c.leadTicks++
	c.updateRestriction()
	if c.has(c.l.raw.BasicStatus().LeadTransferee, flagFaulty) {
		c.l.raw.TransferLeader(c.n.cfg.ID) // aborts the transfer, which that member would ignore
	}
}

// forgetPeers clears the peers' reports and the write restriction when this node is not the leader.
func (c *conditions) forgetPeers() {
	c.leadTicks, c.nextHandOver = 0, 0
	clear(c.reports)
	c.n.condition.restricted.Store(false)
	c.n.condition.restrictedIfLow.Store(false)
}

// lacksSpace reports whether this leader cannot commit without a member that is low on space, or is low on
// space itself (selfLow) with no healthy peer to take over.
func (c *conditions) lacksSpace(selfLow bool) bool {
	now, requestTimeout := c.n.cfg.Now(), c.n.cfg.timing().Request()
	low, spacious, hasSuccessor := 0, 0, false
	for _, id := range c.l.voters {
		switch r := c.reports[id]; {
		case id == c.n.cfg.ID && selfLow:
			low++
		case id == c.n.cfg.ID:
			spacious++
		case c.leadTicks-r.at > c.n.cfg.ElectionTicks: // unreachable
		case c.l.outliers.detector.Writing(now, id) >= requestTimeout: // no write can wait for its disk
		case r.flags&flagLowSpace != 0:
			low++
		default:
			spacious++
			hasSuccessor = hasSuccessor || r.flags&flagFaulty == 0 && !c.l.outliers.standing(id).CutOff
		}
	}
	return low > 0 && spacious <= len(c.l.voters)/2 || selfLow && !hasSuccessor
}

// updateRestriction decides whether this leader refuses writes that need disk space.
func (c *conditions) updateRestriction() {
	restricted := c.lacksSpace(c.n.lowSpace())
	c.n.condition.restrictedIfLow.Store(c.lacksSpace(true))
	switch was := c.n.condition.restricted.Swap(restricted); {
	case restricted && !was:
		c.n.cfg.Logger.Warn("no quorum of members has disk space: writes that need space are refused until space is freed")
	case was && !restricted:
		c.n.cfg.Logger.Info("writes are no longer refused for lack of disk space")
	}
}
