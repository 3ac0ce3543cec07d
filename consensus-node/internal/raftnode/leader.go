package raftnode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// transfer waits for leadership to move.
type transfer struct {
	done chan error // buffered
}

// TransferLeader hands leadership from this node to member to, and returns once this node knows that it no longer leads.
// Errors: [*NotLeaderError], [ErrFaultyTransferee], [ErrTransferFailed] after one election timeout, the context's. Proposals are dropped meanwhile.
func (n *Node) TransferLeader(ctx context.Context, to uint64) error {
	t := &transfer{done: make(chan error, 1)}
	err := n.do(ctx, func() { n.startTransfer(t, to) })
	if err != nil {
		return err
	}
	select {
	case err := <-t.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
}

// NextLeader waits for a leader of a later term than the given one, and returns it. Errors: the context's, [ErrStopped].
func (n *Node) NextLeader(ctx context.Context, term uint64) (uint64, error) {
	for {
		now, changed := n.Leadership()
		if now.Leader != 0 && now.Term > term {
			return now.Leader, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-n.done:
			return 0, ErrStopped
		}
	}
}

func (n *Node) startTransfer(t *transfer, to uint64) {
	l := &n.loop
	switch {
	case n.raw.BasicStatus().RaftState != raft.StateLeader:
		t.done <- &NotLeaderError{Leader: l.leader}
	case to == n.cfg.ID:
		t.done <- nil
	case !slices.Contains(l.voters, to):
		t.done <- fmt.Errorf("raft: member %x does not vote here", to)
	case l.conditions.has(to, flagFaulty):
		t.done <- ErrFaultyTransferee
	default:
		n.raw.TransferLeader(to)
		l.transfers = append(l.transfers, t)
	}
}

// HandOver gives leadership to the active voter whose log is longest, if this node leads and there is one. It is for the time before Run is
// ended, so that the others need no election timeout. It returns nil if there is nothing to hand over.
//
// Once per election timeout raft counts who was heard of and begins anew: for a heartbeat nobody is active, or longer where they are busy. So
// it looks for half an election timeout.
func (n *Node) HandOver(ctx context.Context) error {
	looks := max(4, n.cfg.ElectionTicks/2)
	for look := 1; ; look++ {
		to, others := uint64(0), false
		err := n.do(ctx, func() { to, others = n.successor() })
		switch {
		case err != nil:
			return err
		case to != 0:
			return n.TransferLeader(ctx, to)
		case !others || look == looks:
			return nil
		}
		select {
		case <-time.After(n.cfg.Tick):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// successor is the active, healthy voter whose log is longest, or 0; others tells whether there is any that may become one. A node that does not lead has none.
func (n *Node) successor() (to uint64, others bool) {
	if n.raw.BasicStatus().RaftState != raft.StateLeader {
		return 0, false
	}
	match := uint64(0)
	for id, p := range n.peers() {
		if id == n.cfg.ID || p.Learner || n.loop.conditions.has(id, flagFaulty) {
			continue
		}
		others = true
		if p.Active && p.State == tracker.StateReplicate && p.Match > match {
			to, match = id, p.Match
		}
	}
	return to, others
}

// repeatTransfer is called at each tick while leadership moves. Raft tells the successor once, and takes no proposals until it has taken over
// or an election timeout is past: where the word was lost, nobody could write for that long. Who has heard it ignores it. Each word begins
// the election timeout anew, at whose end a leader also sees whether it still has a quorum: hence only a few.
func (n *Node) repeatTransfer() {
	const words = 3
	l := &n.loop
	to := n.raw.BasicStatus().LeadTransferee
	if to == 0 {
		l.transferTicks = 0
		return
	}
	if l.transferTicks++; l.transferTicks < words {
		n.raw.TransferLeader(n.cfg.ID) // ends it: raft does not begin what is under way
		n.raw.TransferLeader(to)
	}
}

// tickTransfers ends the transfers whose outcome is known: raft gives one up after an election timeout.
func (n *Node) tickTransfers() {
	if len(n.loop.transfers) == 0 {
		return
	}
	n.settleTransfers()
}

func (n *Node) settleTransfers() {
	st := n.raw.BasicStatus()
	var outcome error
	switch {
	case st.RaftState != raft.StateLeader:
	case st.LeadTransferee == 0:
		outcome = ErrTransferFailed
	default:
		return
	}
	for _, t := range n.loop.transfers {
		t.done <- outcome
	}
	n.loop.transfers = nil
}
