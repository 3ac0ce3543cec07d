package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// aim gives a member a chance of a fault at a moment when much depends on its disk: the disk hangs, or the process ends
// soon. One fault is rarely enough, so further ones are likely for the next tick.
func (w *world) aim(m *machine) {
	const followUp = 0.4
	chance := w.faults.Aim
	if w.now < w.followUpUntil {
		chance = followUp
	}
	if w.healed || chance == 0 || w.rng.Float64() >= chance {
		return
	}
	w.note(m, evAim, 0, 0, 0)
	first := w.now >= w.followUpUntil
	if first {
		w.followUpUntil = w.now + tickMoments + 4*w.faults.DelayMax
	}
	if first && w.rng.IntN(4) > 0 || !first && !m.hangs() && w.rng.IntN(2) == 0 {
		w.hang(m)
		return
	}
	m.endsAt = w.now + 1 + w.rng.Uint64N(oneOf[uint64](w.rng, 2, tickMoments, 3*tickMoments))
}

// aimAt calls aim if a message that m sends or receives belongs to an election, a transfer or a change of members.
func (w *world) aimAt(m *machine, msg *raftpb.Message) {
	elects := slices.Contains([]raftpb.MessageType{
		raftpb.MsgTimeoutNow, raftpb.MsgPreVoteResp, raftpb.MsgVote, raftpb.MsgVoteResp,
	}, msg.GetType())
	if elects && !msg.GetReject() || changesMembers(msg.GetEntries()) {
		w.aim(m)
	}
}

func changesMembers(entries []*raftpb.Entry) bool {
	return slices.ContainsFunc(entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal })
}

// hang keeps a member from writing its log and committing its database, for up to four election timeouts.
func (w *world) hang(m *machine) {
	m.hangsUntil = w.now + w.rng.Uint64N(uint64(4*w.faults.ElectionTicks)*tickMoments)
}

func (m *machine) hangs() bool { return m.w.now < m.hangsUntil }
