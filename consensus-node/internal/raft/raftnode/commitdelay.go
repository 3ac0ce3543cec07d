package raftnode

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// delayedCommits holds delayed commit notifications: appends without entries. The next append with entries
// carries the same commit index, so a short delay saves each follower a message, a wake-up and a write
// per request of a single writer. A notification is sent alone after Config.CommitDelay, or at the next
// tick. It is owned by the loop.
//
// Without it a put takes 1.21x the CPU time in the benchmark row put-1-tmpfs (standalone). It saves nothing in
// put-1 and put-100, which use a disk.
type delayedCommits struct {
	n *Node
	l *loop

	byMember map[uint64]*raftpb.Message
	timer    *time.Timer
	// beaten is the commit index in the last heartbeat to each member. Raft caps it at the last index that
	// the member is known to have.
	beaten map[uint64]uint64
	// eager holds the members whose last acknowledgement asked for commits without delay.
	eager map[uint64]bool
}

// eagerFlag is the Context of an append acknowledgement that asks the leader for commit notifications without
// delay. Raft ignores it.
var eagerFlag = []byte("eager") //nolint:gochecknoglobals // a constant

// flagEager flags the acknowledgements among msgs if this member wants commits without delay.
func (a *appender) flagEager(msgs []*raftpb.Message) {
	if a.n.cfg.Eager == nil || !a.n.cfg.Eager() {
		return
	}
	for _, m := range msgs {
		if m.GetType() == raftpb.MsgAppResp {
			m.Context = eagerFlag
		}
	}
}

// noteEager records whether the sender of an append acknowledgement asks for commit notifications without
// delay. When a member starts to ask, all delayed notifications are sent.
func (h *delayedCommits) noteEager(m *raftpb.Message) {
	if h.n.cfg.CommitDelay == 0 || m.GetType() != raftpb.MsgAppResp {
		return
	}
	flagged := bytes.Equal(m.GetContext(), eagerFlag)
	if flagged == h.eager[m.GetFrom()] {
		return
	}
	if !flagged {
		delete(h.eager, m.GetFrom())
		return
	}
	h.eager[m.GetFrom()] = true
	h.release()
}

// delays holds m back and returns true if m is a commit notification that may be delayed. An append with
// entries replaces the notification held for its member.
func (h *delayedCommits) delays(m *raftpb.Message) bool {
	if h.n.cfg.CommitDelay == 0 || m.GetType() != raftpb.MsgApp || h.eager[m.GetTo()] {
		return false
	}
	if len(m.GetEntries()) > 0 {
		delete(h.byMember, m.GetTo())
		return false
	}
	if len(h.byMember) == 0 && h.n.stepper == nil {
		h.timer.Reset(h.n.cfg.CommitDelay)
	}
	h.byMember[m.GetTo()] = m
	return true
}

// beats records the commit index of a heartbeat.
func (h *delayedCommits) beats(m *raftpb.Message) {
	h.beaten[m.GetTo()] = m.GetCommit()
}

// answers appends a read index response to out. A read is waiting on that member, so its delayed notification
// goes first, unless a heartbeat has already notified it that the read index is committed.
func (h *delayedCommits) answers(out []*raftpb.Message, m *raftpb.Message) []*raftpb.Message {
	if waiting, ok := h.byMember[m.GetTo()]; ok && waiting.GetTerm() == m.GetTerm() && h.beaten[m.GetTo()] < m.GetIndex() {
		out = append(out, waiting)
		delete(h.byMember, m.GetTo())
	}
	return append(out, m)
}

// delayEnded sends the delayed notifications, unless more entries are expected. On saturated CPUs, clients
// take longer than the delay to send their next write, and separate notifications cost the most.
func (h *delayedCommits) delayEnded() {
	if len(h.byMember) > 0 && h.n.cfg.Expects != nil && h.n.cfg.Expects() {
		h.timer.Reset(h.n.cfg.CommitDelay)
		return
	}
	h.release()
}

// release sends the delayed notifications and drops those of earlier terms.
func (h *delayedCommits) release() {
	if len(h.byMember) == 0 {
		return
	}
	out := make([]*raftpb.Message, 0, len(h.byMember))
	for _, to := range slices.Sorted(maps.Keys(h.byMember)) { // always the same order, for a simulation
		m := h.byMember[to]
		if m.GetTerm() == h.l.term {
			out = append(out, m)
		}
	}
	clear(h.byMember)
	if len(out) > 0 {
		h.n.transport.Send(out)
	}
}

// AnnounceCommit ends the delay of the commit notifications that this leader holds, unless more entries are
// expected. It does not block, and may only be called once the node has applied an entry.
func (n *Node) AnnounceCommit() {
	if n.stepper == nil {
		n.loop.delayedCommits.timer.Reset(0)
	}
}
