package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Position locates a proposal in the log of the leader that accepted it. If an entry of another
// term is applied at Index, the proposal is permanently lost.
type Position struct{ Index, Term uint64 }

// proposal is an entry waiting to be proposed by the loop.
type proposal struct {
	entry  *raftpb.Entry
	answer chan proposalAnswer // buffered
	// claimed decides a race. Either the loop sets it first and proposes the entry, or the caller does and
	// withdraws it.
	claimed atomic.Bool
	times   *entrytimes.Entry // may be nil
}

type proposalAnswer struct {
	pos Position
	err error
}

func newProposal(e *raftpb.Entry) *proposal {
	return &proposal{entry: e, answer: make(chan proposalAnswer, 1)}
}

// Propose proposes data as one entry. data must not be empty or modified afterwards. On success the
// entry is in this leader's log; its outcome arrives through the Applier, or never if leadership is
// lost. Any error means that the entry was definitely not proposed: [*NotLeaderError],
// [ErrDropped], [ErrStopped], or the context's error if it was done before Raft saw the proposal.
func (n *Node) Propose(ctx context.Context, data []byte) (Position, error) {
	e, err := normalEntry(data)
	if err != nil {
		return Position{}, err
	}
	return n.proposeEntry(ctx, e)
}

func normalEntry(data []byte) (*raftpb.Entry, error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: the entry is empty", ErrDropped)
	}
	return &raftpb.Entry{Data: data}, nil
}

// ProposeConfChange is like Propose for a membership change. It returns [ErrConfChangeRefused] if
// an earlier change has not been applied yet.
func (n *Node) ProposeConfChange(ctx context.Context, cc raftpb.ConfChangeI) (Position, error) {
	e, err := confChangeEntry(cc)
	if err != nil {
		return Position{}, err
	}
	return n.proposeEntry(ctx, e)
}

func confChangeEntry(cc raftpb.ConfChangeI) (*raftpb.Entry, error) {
	typ, data, err := raftpb.MarshalConfChange(cc)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDropped, err)
	}
	return &raftpb.Entry{Type: typ.Enum(), Data: data}, nil
}

func (n *Node) proposeEntry(ctx context.Context, e *raftpb.Entry) (Position, error) {
	p := newProposal(e)
	p.times = entrytimes.From(ctx)
	select {
	case n.proposals <- p:
	case <-ctx.Done():
		return Position{}, fmt.Errorf("raft: not proposed: %w", ctx.Err())
	case <-n.done:
		return Position{}, ErrStopped
	}
	select {
	case a := <-p.answer:
		return a.pos, a.err
	case <-ctx.Done():
		if p.claimed.CompareAndSwap(false, true) { // withdrawn while the loop was waiting for a busy disk
			return Position{}, fmt.Errorf("raft: not proposed: %w", ctx.Err())
		}
	}
	// The loop has claimed it and will answer immediately. Returning now would leave the outcome
	// unknown.
	a := <-p.answer
	return a.pos, a.err
}

// claim marks the proposals in batch as no longer withdrawable, and drops those that their callers have
// already withdrawn.
func claim(batch []*proposal) []*proposal {
	return slices.DeleteFunc(batch, func(p *proposal) bool { return !p.claimed.CompareAndSwap(false, true) })
}

// propose passes the batched proposals to Raft, in one message where possible. It does nothing
// while a Ready is pending, because the next entry's index is unknown then.
func (l *loop) propose() {
	if len(l.batch) == 0 || l.storageBusy() || l.raw.HasReady() {
		return
	}
	if l.state != raft.StateLeader {
		l.refuseBatch(&NotLeaderError{Leader: l.leader})
		return
	}
	l.batch = claim(l.batch)
	batch := l.batch
	for len(batch) > 0 {
		k := together(batch)
		if err := l.stepProposals(batch[:k]); err != nil {
			for _, p := range batch[:k] { // retry singly, so that an oversized one does not fail the others
				if err := l.stepProposals([]*proposal{p}); err != nil {
					p.answer <- proposalAnswer{err: l.refusal(err)}
				}
			}
		}
		batch = batch[k:]
	}
	clear(l.batch)
	l.batch = l.batch[:0]
	l.flush()
}

// together returns how many proposals go into the next message: normal entries up to the message
// size limit, or one membership change.
func together(batch []*proposal) int {
	size := 0
	for i, p := range batch {
		size += len(p.entry.GetData())
		if i > 0 && (size > messageBytesMax || p.entry.GetType() != raftpb.EntryNormal) {
			return i
		}
		if p.entry.GetType() != raftpb.EntryNormal {
			return 1
		}
	}
	return len(batch)
}

// stepProposals proposes batch and, if Raft accepts it, answers each proposal.
func (l *loop) stepProposals(batch []*proposal) error {
	entries := make([]*raftpb.Entry, len(batch))
	for i, p := range batch {
		entries[i] = p.entry
	}
	// MsgProp has no term, so Raft treats it as local in any term.
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &l.n.cfg.ID, Entries: entries}
	if err := l.raw.Step(m); err != nil {
		return err
	}
	for i, p := range batch {
		l.lastIndex++
		a := proposalAnswer{pos: Position{Index: l.lastIndex, Term: l.term}}
		if entries[i] != p.entry { // Raft replaces a refused change with an empty entry
			a = proposalAnswer{err: ErrConfChangeRefused}
		}
		if p.times != nil {
			p.times.Propose(stage.Now(), l.n.cfg.ID, l.voters)
			l.timedEntries = append(l.timedEntries, timedEntry{a.pos, p.times})
		}
		p.answer <- a
	}
	return nil
}

// refusal returns the specific error for a proposal that Raft dropped on the leader.
func (l *loop) refusal(err error) error {
	switch {
	case !errors.Is(err, raft.ErrProposalDropped):
		return fmt.Errorf("%w: %w", ErrDropped, err)
	case l.raw.BasicStatus().LeadTransferee != 0:
		return ErrTransferring
	case len(l.voters) > 0 && !l.votes():
		return fmt.Errorf("%w: this member was removed", ErrDropped)
	}
	return ErrTooManyUncommitted
}

func (l *loop) refuseBatch(err error) {
	for _, p := range l.batch {
		p.answer <- proposalAnswer{err: err}
	}
	clear(l.batch)
	l.batch = l.batch[:0]
}
