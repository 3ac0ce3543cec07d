package raftnode

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Condition is the state of a member's own storage. The zero value is a healthy member. DESIGN.md
// describes the protocol.
type Condition struct {
	// Fault, if not nil, is why the member must not lead while another one can.
	Fault error
	// LowSpace means that Fault includes a lack of disk space. The member then accepts no entries
	// from its leader unless the leader has restricted writes.
	LowSpace bool
	// HeadroomBytes limits the entries accepted from the leader until the next SetCondition,
	// including those not yet written. Without LowSpace, 0 means no limit.
	HeadroomBytes int64
}

// A follower reports its Condition in the Index of its heartbeat responses, and a leader announces
// restricted writes in the LogTerm of its heartbeats. Raft uses neither field there, and members of a
// release that does not know these flags ignore them and send zero.
const (
	flagFaulty   = 1 << 0
	flagLowSpace = 1 << 1

	flagRestricted = 1 << 0
)

const (
	// pauseAfterTicks is how long a member that is low on space still accepts entries, so that
	// reads in progress can reach their read index.
	pauseAfterTicks = 3
	// campaignAfterTimeouts is how many election timeouts a faulty member waits before campaigning.
	// It must campaign eventually, because its log may be the only one that can win.
	campaignAfterTimeouts = 2
)

// sharedCondition is the part of the condition that other goroutines read or write.
type sharedCondition struct {
	own       atomic.Pointer[Condition]
	headroom  atomic.Int64
	unwritten atomic.Int64 // bytes of the entries that wait for the append goroutine
	// restricted is whether this node leads and restricts writes, and restrictedIfLow whether it would
	// if it were low on space itself: that must take effect before the next tick.
	restricted, restrictedIfLow atomic.Bool
}

// conditions is the loop's knowledge of its own condition and, on a leader, of its peers'.
type conditions struct {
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

// paused reports whether this member has stopped accepting entries for lack of space.
func (n *Node) paused() bool { return n.loop.conditions.lowTicks >= pauseAfterTicks }

// admits notes the flags in a peer's message and reports whether raft may see the message.
func (n *Node) admits(m *raftpb.Message) bool {
	c := &n.loop.conditions
	switch m.GetType() { //nolint:exhaustive // other messages do not depend on the condition
	case raftpb.MsgHeartbeat:
		if m.GetTerm() >= n.loop.term {
			c.leaderRestricted = m.GetLogTerm()&flagRestricted != 0
		}
	case raftpb.MsgHeartbeatResp:
		if n.loop.state == raft.StateLeader && m.GetTerm() == n.loop.term {
			c.note(m.GetFrom(), m.GetIndex())
		}
	case raftpb.MsgTimeoutNow:
		return n.Fault() == nil
	case raftpb.MsgApp:
		return n.admitsEntries(m.GetEntries())
	}
	return true
}

// admitsEntries reports whether an append from the leader may be accepted, and charges it to the
// headroom.
func (n *Node) admitsEntries(entries []*raftpb.Entry) bool {
	own := n.condition.own.Load()
	if own == nil || !own.LowSpace && own.HeadroomBytes == 0 {
		return true
	}
	if own.LowSpace && n.paused() && !n.loop.conditions.leaderRestricted {
		return false
	}
	bytes, left := storedBytes(entries), n.condition.headroom.Load()
	// A healthy member must make progress even if one message exceeds all of its headroom.
	first := !own.LowSpace && left == own.HeadroomBytes
	if bytes > max(left, 0) && !first {
		return false
	}
	n.condition.headroom.Add(-bytes)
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
	if c.reports == nil {
		c.reports = map[uint64]report{}
	}
	if c.has(peer, flagLowSpace) && flags&flagLowSpace == 0 && c.regained != nil {
		close(c.regained)
		c.regained = nil
	}
	c.reports[peer] = report{flags: flags, at: c.leadTicks}
}

// has reports whether a peer's last report has the flag.
func (c *conditions) has(peer, flag uint64) bool { return c.reports[peer].flags&flag != 0 }

// spaceRegained returns a channel that is closed when a peer is no longer low on space.
func (c *conditions) spaceRegained() <-chan struct{} {
	if c.regained == nil {
		c.regained = make(chan struct{})
	}
	return c.regained
}

// releases adds this member's flags to a message for a peer and reports whether it may be sent.
func (n *Node) releases(m *raftpb.Message) bool {
	c := &n.loop.conditions
	switch m.GetType() { //nolint:exhaustive // other messages do not depend on the condition
	case raftpb.MsgHeartbeat:
		if n.WritesRestricted() {
			m.LogTerm = new(uint64(flagRestricted))
		}
	case raftpb.MsgHeartbeatResp:
		if n.paused() {
			m.Index = new(uint64(flagFaulty | flagLowSpace))
		} else if n.Fault() != nil {
			m.Index = new(uint64(flagFaulty))
		}
	case raftpb.MsgPreVote:
		return n.Fault() == nil || c.leaderlessTicks > campaignAfterTimeouts*n.cfg.ElectionTicks
	case raftpb.MsgApp: // a paused peer would drop it
		return !c.has(m.GetTo(), flagLowSpace) || n.WritesRestricted()
	}
	return true
}

// tickCondition is called at each tick.
func (n *Node) tickCondition() {
	l, c := &n.loop, &n.loop.conditions
	if c.lowTicks++; !n.lowSpace() {
		c.lowTicks = 0
	}
	if c.leaderlessTicks++; l.leader != 0 {
		c.leaderlessTicks = 0
	}
	if l.state != raft.StateLeader {
		return
	}
	c.leadTicks++
	n.updateRestriction()
	if c.has(n.raw.BasicStatus().LeadTransferee, flagFaulty) {
		n.raw.TransferLeader(n.cfg.ID) // aborts the transfer, which that member would ignore
	}
	if n.Fault() != nil {
		n.stepDown()
	}
}

// forgetPeerConditions is called when this node does not lead.
func (n *Node) forgetPeerConditions() {
	c := &n.loop.conditions
	c.leadTicks, c.nextHandOver, c.reports = 0, 0, nil
	n.condition.restricted.Store(false)
	n.condition.restrictedIfLow.Store(false)
}

// lacksSpace reports whether this leader cannot commit without a member that is low on space.
func (n *Node) lacksSpace(selfLow bool) bool {
	c := &n.loop.conditions
	low, spacious, healthyPeers := 0, 0, 0
	for _, id := range n.loop.voters {
		switch r := c.reports[id]; {
		case id == n.cfg.ID && selfLow:
			low++
		case id == n.cfg.ID:
			spacious++
		case c.leadTicks-r.at > n.cfg.ElectionTicks: // unreachable
		case r.flags&flagLowSpace != 0:
			low++
		default:
			spacious++
			if r.flags&flagFaulty == 0 {
				healthyPeers++
			}
		}
	}
	return low > 0 && spacious <= len(n.loop.voters)/2 || selfLow && healthyPeers == 0
}

// updateRestriction decides whether this leader restricts writes.
func (n *Node) updateRestriction() {
	restricted := n.lacksSpace(n.lowSpace())
	n.condition.restrictedIfLow.Store(n.lacksSpace(true))
	switch was := n.condition.restricted.Swap(restricted); {
	case restricted && !was:
		n.cfg.Logger.Warn("no quorum of members has disk space: writes that need space are refused until space is freed")
	case was && !restricted:
		n.cfg.Logger.Info("writes are no longer refused for lack of disk space")
	}
}

// stepDown hands leadership to a voter that has reported itself healthy and holds all that is
// committed. Raft refuses proposals during a transfer, so a failed one is not repeated at once.
func (n *Node) stepDown() {
	c := &n.loop.conditions
	if c.leadTicks < c.nextHandOver || n.raw.BasicStatus().LeadTransferee != 0 {
		return
	}
	peers := n.peers()
	for _, id := range n.loop.voters {
		r, reported := c.reports[id]
		p := peers[id]
		if !reported || r.flags&flagFaulty != 0 || !p.Active || p.State != tracker.StateReplicate || p.Match < n.loop.commit {
			continue
		}
		n.cfg.Logger.Warn("this member is unhealthy: transferring leadership", "member", fmt.Sprintf("%x", id), "cause", n.Fault())
		n.raw.TransferLeader(id)
		c.nextHandOver = c.leadTicks + 2*n.cfg.ElectionTicks
		return
	}
}
