package sim

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// property names a check that a mutation can be aimed at.
type property string

// The five safety properties of the Raft paper, and the two rules about syncs from which they follow.
const (
	electionSafety     property = "election safety"
	leaderAppendOnly   property = "leader append-only"
	logMatching        property = "log matching"
	leaderCompleteness property = "leader completeness"
	stateMachineSafety property = "state machine safety"
	syncedBeforeSent   property = "synced before sent"
	syncedBeforeShown  property = "synced before applied"
)

// violate ends the run, unless the run looks only for another property.
func (c *checker) violate(p property, format string, args ...any) {
	if only := c.w.faults.Only; only == "" || only == p {
		c.w.fail(string(p)+": "+format, args...)
	}
}

// process is one run of a member.
type process struct{ member, run uint64 }

// position identifies a log entry.
type position struct{ index, term uint64 }

// content is what must be equal in all logs that have an entry at one position. With the term of the entry before it,
// the logs are equal up to there, by induction.
type content struct{ sum, previousTerm uint64 }

// leads checks a member that may have become the leader.
func (c *checker) leads(m *machine) {
	status := m.raft.Status()
	if status.State != raft.StateLeader {
		return
	}
	switch first, known := c.leaders[status.Term]; {
	case !known:
		c.leaders[status.Term] = process{m.id, m.run}
		c.w.note(m, evLead, status.Term, 0, 0)
		c.complete(m, status.Term)
		c.w.aim(m)
	case first != process{m.id, m.run}:
		c.violate(electionSafety, "%v leads term %d in its run %d, as member %d did in its run %d",
			m, status.Term, m.run, first.member, first.run)
	}
}

// complete checks that a new leader has the last entry that was applied in an earlier term.
func (c *checker) complete(m *machine, term uint64) {
	index := c.last()
	for index > 0 && c.appliedIn[index-1] >= term {
		index--
	}
	if index > m.log.snapshot && m.log.termAt(index) != c.log[index-1].GetTerm() {
		c.violate(leaderCompleteness, "%v leads term %d without entry %d", m, term, index)
	}
}

// writes checks entries that a member writes to its log in the given term, and records them in m.log.
func (c *checker) writes(m *machine, entries []*raftpb.Entry, term uint64) {
	for _, e := range entries {
		at := position{e.GetIndex(), e.GetTerm()}
		if at.index <= m.log.lastIndex() && c.leaders[term] == (process{m.id, m.run}) {
			c.violate(leaderAppendOnly, "%v replaces entry %d in term %d, which it leads", m, at.index, term)
		}
		got := content{sum(uint64(e.GetType()), e.GetData()), m.log.termAt(at.index - 1)}
		if first, known := c.written[at]; known && first != got {
			c.violate(
				logMatching, "%v writes entry %d of term %d as %x, and another log has %x", m, at.index, at.term, got, first,
			)
		}
		c.written[at] = got
		m.log.terms = append(m.log.terms[:at.index-m.log.snapshot], at.term)
	}
}

// durable records that a member's hard state was synced.
func (c *checker) durable(m *machine, h hard) { c.hard[m.id] = h }

// sends checks that a message leaves only after what it promises is durable.
func (c *checker) sends(m *machine, msg *raftpb.Message) {
	if msg.GetReject() {
		return
	}
	c.asks(m, msg)
	h, term := c.hard[m.id], msg.GetTerm()
	var synced bool
	switch msg.GetType() {
	case raftpb.MsgVote, raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgTimeoutNow, raftpb.MsgReadIndexResp:
		synced = h.vote == m.id
	case raftpb.MsgVoteResp:
		synced = h.vote == msg.GetTo()
	case raftpb.MsgAppResp:
		synced = h.last >= msg.GetIndex()
	default: // the others promise nothing
		return
	}
	// One sync may also cover a later term, which is as if the message had been slow on its way.
	if h.term < term || h.term == term && !synced {
		c.violate(syncedBeforeSent, "%v sends %v with index %d in term %d, and has synced only %+v",
			m, msg.GetType(), msg.GetIndex(), term, h)
	}
}
