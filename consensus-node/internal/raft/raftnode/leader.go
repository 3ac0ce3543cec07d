package raftnode

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/holdfastdb/holdfast/services/clock"
)

// transfers tracks the leadership transfer in progress. The loop owns it.
type transfers struct {
	n *Node
	l *loop

	pending []chan<- error // buffered; each receives the outcome
	ticks   int            // ticks since the leadership transfer began
}

// TransferLeader transfers leadership to member to, and returns once this node is no longer the
// leader. Proposals are dropped meanwhile. It returns [*NotLeaderError], [ErrFaultyTransferee],
// [ErrTransferFailed] after one election timeout, or the context's error on failure.
func (n *Node) TransferLeader(ctx context.Context, to uint64) error {
	done := make(chan error, 1)
	err := n.do(ctx, func() { n.loop.transfers.start(done, to) })
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
}

// NextLeader waits for a leader of a term after term and returns its ID, or returns the context's
// error or [ErrStopped].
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

func (ts *transfers) start(done chan<- error, to uint64) {
	switch {
	case ts.l.raw.BasicStatus().RaftState != raft.StateLeader:
		done <- &NotLeaderError{Leader: ts.l.leader}
	case to == ts.n.cfg.ID:
		done <- nil
	case !slices.Contains(ts.l.voters, to):
		done <- fmt.Errorf("raft: member %x is not a voter", to)
	case ts.l.conditions.has(to, flagFaulty), ts.l.outliers.degraded(to):
		done <- ErrFaultyTransferee
	default:
		ts.l.raw.TransferLeader(to)
		ts.pending = append(ts.pending, done)
	}
}

// HandOver transfers leadership to the active voter with the longest log. Call it before stopping
// Run, to spare the others an election timeout. It returns nil if this node is not the leader or
// there is no candidate.
//
// Raft resets its activity flags once per election timeout, so all peers appear inactive for a
// heartbeat interval, or longer if they are busy. HandOver therefore polls for half an election
// timeout.
func (n *Node) HandOver(ctx context.Context) error {
	checks := max(4, n.cfg.ElectionTicks/2)
	for check := 1; ; check++ {
		to, others := uint64(0), false
		err := n.do(ctx, func() { to, others = n.loop.successor(func(uint64, Peer) bool { return true }) })
		switch {
		case err != nil:
			return err
		case to != 0:
			return n.TransferLeader(ctx, to)
		case !others || check == checks:
			return nil
		}
		if err := clock.Pause(ctx, n.cfg.Tick); err != nil {
			return err
		}
	}
}

// successor returns the active, eligible voter without a fault that has the longest log, or 0. A degraded one
// is the last resort. others reports whether any other voter without a fault exists. A node that is not the
// leader has no successor.
func (l *loop) successor(eligible func(id uint64, p Peer) bool) (to uint64, others bool) {
	if l.raw.BasicStatus().RaftState != raft.StateLeader {
		return 0, false
	}
	peers := l.peers()
	better := func(id uint64) bool {
		if degraded := l.outliers.degraded(id); degraded != l.outliers.degraded(to) {
			return !degraded
		}
		return peers[id].Match > peers[to].Match
	}
	for _, id := range l.voters {
		if id == l.n.cfg.ID || l.conditions.has(id, flagFaulty) {
			continue
		}
		others = true
		if p := peers[id]; p.Active && p.State == tracker.StateReplicate && eligible(id, p) && (to == 0 || better(id)) {
			to = id
		}
	}
	return to, others
}

// repeat resends MsgTimeoutNow on the first ticks of a leadership transfer. Raft sends it
// once and rejects proposals until the transfer completes or times out, so a lost message would
// block writes for an election timeout. Duplicates are ignored. Retries are few because each resets
// the election timer, which also drives the leader's quorum check.
func (ts *transfers) repeat() {
	const notices = 3
	to := ts.l.raw.BasicStatus().LeadTransferee
	if to == 0 {
		ts.ticks = 0
		return
	}
	if ts.ticks++; ts.ticks < notices {
		ts.l.raw.TransferLeader(ts.n.cfg.ID) // abort first: Raft ignores a repeated transfer
		ts.l.raw.TransferLeader(to)
	}
}

// settle completes the transfers whose outcome is known. Raft aborts a transfer after an
// election timeout.
func (ts *transfers) settle() {
	if len(ts.pending) == 0 {
		return
	}
	st := ts.l.raw.BasicStatus()
	var outcome error
	switch {
	case st.RaftState != raft.StateLeader:
	case st.LeadTransferee == 0:
		outcome = ErrTransferFailed
	default:
		return
	}
	for _, done := range ts.pending {
		done <- outcome
	}
	ts.pending = nil
}
