package raftnode

import (
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/successor"
)

// The Context of a MsgTimeoutNow says who chose the receiver. Raft does not use that field.
const (
	chosenByOperator = "operator"
	chosenByLeader   = "leader"
)

// yieldTimeouts is for how many election timeouts a member that was asked to hand over does not take leadership back.
// It has stopped or been removed by then, unless the operator has given that up.
const yieldTimeouts = 30

// priorities moves leadership to a voter with a higher Config.Priority. The loop owns it.
type priorities struct {
	n *Node
	l *loop

	ticks      int
	yieldUntil int // in ticks
	probations map[uint64]*successor.Probation
	// trying is the voter to which this member has begun a transfer for its priority, until the outcome is known.
	trying uint64
	// pinned is the term in which this member leads by an operator's choice.
	pinned uint64
}

// yield keeps leadership from moving to this member because of its priority.
func (p *priorities) yield() { p.yieldUntil = p.ticks + yieldTimeouts*p.n.cfg.ElectionTicks }

func (p *priorities) yielding() bool {
	return p.ticks < p.yieldUntil || p.l.successors.lags(p.n.status.applied.Load())
}

// called notes why m, a MsgTimeoutNow, makes this member the leader of the next term.
func (p *priorities) called(m *raftpb.Message) {
	if m.GetTerm() < p.l.term {
		return
	}
	p.pinned = 0
	if string(m.GetContext()) == chosenByOperator {
		p.pinned = m.GetTerm() + 1
	}
}

// now returns the time in election timeouts.
func (p *priorities) now() float64 { return float64(p.ticks) / float64(p.n.cfg.ElectionTicks) }

// tick runs on followers too, so that a new leader knows which voters have failed lately.
func (p *priorities) tick() {
	p.ticks++
	maps.DeleteFunc(p.probations, func(id uint64, _ *successor.Probation) bool { return !slices.Contains(p.l.voters, id) })
	for _, id := range p.l.voters {
		p.observe(id)
	}
	switch st := p.l.raw.BasicStatus(); {
	case st.Lead == 0 || st.LeadTransferee != 0:
	case p.trying != 0:
		if probation := p.probations[p.trying]; probation != nil && st.Lead != p.trying {
			probation.Fail(p.now())
		}
		p.trying = 0
	case st.RaftState != raft.StateLeader:
	case len(p.probations) > 0 && p.pinned != st.GetTerm() && p.l.conditions.leadTicks >= p.n.cfg.ElectionTicks:
		p.handOver()
	}
}

// observe keeps the probation of a voter that has a higher priority than this member.
func (p *priorities) observe(id uint64) {
	standing := p.l.outliers.standing(id)
	if standing.Priority <= p.n.cfg.Priority || id == p.n.cfg.ID {
		delete(p.probations, id)
		return
	}
	if p.probations[id] == nil {
		p.probations[id] = &successor.Probation{}
	}
	if p.l.successors.describe(id).Unwell {
		p.probations[id].Fail(p.now())
	} else {
		p.probations[id].Observe(p.now(), standing.Answers && !standing.Suspected && !standing.Yielding)
	}
}

func (p *priorities) handOver() {
	p.trying, _ = p.l.successors.choose(p.l.voters, func(v successor.Voter) bool {
		probation := p.probations[v.ID]
		if probation == nil || !probation.Passed(p.now()) || v.Unwell || v.Behind {
			return false
		}
		return p.l.prospect(v.ID).Matches(p.l.prospect(p.n.cfg.ID), p.n.cfg.timing())
	})
	if p.trying != 0 {
		p.n.cfg.Logger.Info("transferring leadership to a member with a higher priority", "member", fmt.Sprintf("%x", p.trying))
		p.l.transfers.begin(p.trying, chosenByLeader)
	}
}
