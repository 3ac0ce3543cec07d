package raftnode

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// timedEntries holds the times of this node's proposals until their entries are passed to apply. The
// loop owns it.
type timedEntries []timedEntry

type timedEntry struct {
	Position
	*entrytimes.Entry
}

// reportSync reports to the leader how long this follower has needed to make entries durable, so that a
// trace can distinguish its disk from the network. The microseconds travel in the Vote field of its
// acknowledgements, which Raft does not use in that message.
func reportSync(msgs []*raftpb.Message, took time.Duration) {
	for _, m := range msgs {
		if m.GetType() == raftpb.MsgAppResp {
			m.Vote = new(uint64(took.Microseconds()))
		}
	}
}

// observe records m if it acknowledges entries. The leader's own log sends such messages too.
func (t *timedEntries) observe(m *raftpb.Message) {
	if len(*t) == 0 || m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return
	}
	now := stage.Now()
	for _, e := range *t {
		if e.Term == m.GetTerm() && e.Index <= m.GetIndex() {
			e.Acknowledge(now, m.GetFrom(), time.Duration(m.GetVote())*time.Microsecond)
		}
	}
}

// take removes and returns the times up to the last of the entries, which are ready for apply.
func (t *timedEntries) take(entries []*raftpb.Entry) (taken []*entrytimes.Entry) {
	*t = slices.DeleteFunc(*t, func(e timedEntry) bool {
		if e.Index > entries[len(entries)-1].GetIndex() {
			return false
		}
		e.Ready.Pass(stage.Now())
		taken = append(taken, e.Entry)
		return true
	})
	return taken
}
