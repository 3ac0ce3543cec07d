package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/successor"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// transfers tracks the leadership transfer in progress. The loop owns it.
type transfers struct {
	n *Node
	l *loop

	pending  []chan<- error // buffered; each receives the outcome
	ticks    int            // ticks since the leadership transfer began
	chosenBy string         // chosenByOperator or chosenByLeader
	// syncTimeout is how long the transfer may wait for a successor whose disk is known to be slow.
	syncTimeout time.Duration
}

// TransferLeader transfers leadership to member to, an operator's choice, and returns once this node is no
// longer the leader. Proposals are dropped meanwhile. That member, which may be this one, then leads whatever
// the priorities are. It returns [*NotLeaderError], [ErrFaultyTransferee], [ErrTransferFailed] after one
// election timeout, or the context's error on failure.
func (n *Node) TransferLeader(ctx context.Context, to uint64) error {
	done := make(chan error, 1)
	if err := n.do(ctx, func() { n.loop.transfers.start(done, to) }); err != nil {
		return err
	}
	return n.awaitTransfer(ctx, done)
}

func (n *Node) awaitTransfer(ctx context.Context, done <-chan error) error {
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
		ts.l.priorities.pinned = ts.l.term
		done <- nil
	case !slices.Contains(ts.l.voters, to):
		done <- fmt.Errorf("raft: member %x is not a voter", to)
	case ts.l.conditions.has(to, flagFaulty), ts.l.outliers.degraded(to):
		done <- ErrFaultyTransferee
	default:
		ts.begin(to, chosenByOperator)
		ts.pending = append(ts.pending, done)
	}
}

func (ts *transfers) begin(to uint64, chosenBy string) {
	ts.chosenBy, ts.syncTimeout = chosenBy, 0
	ts.l.raw.TransferLeader(to)
}

// HandOver transfers leadership to the best successor, which as a last resort is a degraded one. Call it
// before stopping Run, to spare the others an election timeout. It returns nil if this node is not the leader
// or there is no candidate.
func (n *Node) HandOver(ctx context.Context) error {
	if err := n.handOver(ctx, nil); !errors.Is(err, ErrNoSuccessor) {
		return err
	}
	return nil
}

// HandOverTo transfers leadership to the best of the voters that stay when this one and perhaps others are
// removed. It returns [ErrNoSuccessor] if none of them is healthy or this node is not the leader, and otherwise
// fails like TransferLeader.
func (n *Node) HandOverTo(ctx context.Context, stays func(id uint64) bool) error {
	return n.handOver(ctx, stays)
}

// handOver polls for half an election timeout, because busy peers may appear inactive.
func (n *Node) handOver(ctx context.Context, stays func(id uint64) bool) error {
	checks := max(4, n.cfg.ElectionTicks/2)
	for check := 1; ; check++ {
		done := make(chan error, 1)
		var started, others bool
		err := n.do(ctx, func() { started, others = n.loop.transfers.leave(done, stays) })
		switch {
		case err != nil:
			return err
		case started:
			return n.awaitTransfer(ctx, done)
		case !others || check == checks:
			return ErrNoSuccessor
		}
		if err := clock.Pause(ctx, n.cfg.Tick); err != nil {
			return err
		}
	}
}

// leave starts the transfer of HandOverTo, or of HandOver if stays is nil. others is as in successors.choose.
func (ts *transfers) leave(done chan<- error, stays func(id uint64) bool) (started, others bool) {
	l := ts.l
	l.priorities.yield()
	voters := slices.DeleteFunc(slices.Clone(l.voters), func(id uint64) bool { return stays != nil && !stays(id) })
	// A degraded successor would hand back to a member that has yet to be removed.
	to, others := l.successors.choose(voters, func(v successor.Voter) bool { return stays == nil || !l.outliers.degraded(v.ID) })
	if to != 0 {
		ts.begin(to, chosenByLeader)
		ts.pending = append(ts.pending, done)
	}
	return to != 0, others
}

// repeat resends MsgTimeoutNow on the first ticks of a leadership transfer. Raft sends it
// once and rejects proposals until the transfer completes or times out, so a lost message would
// block writes for an election timeout. Duplicates are ignored. Retries are few because each resets
// the election timer, which also drives the leader's quorum check.
//
// That reset also keeps the transfer open while a slow successor syncs. If this leader accepted entries meanwhile, the
// successor's log would be too short to win.
func (ts *transfers) repeat() {
	const notices = 3
	to := ts.l.raw.BasicStatus().LeadTransferee
	if to == 0 {
		ts.ticks = 0
		return
	}
	ts.ticks++
	inTime := time.Duration(ts.ticks)*ts.n.cfg.Tick < ts.syncTimeout
	syncing := inTime && ts.l.outliers.detector.Writing(ts.n.cfg.Now(), to) > 0
	if ts.ticks < notices || syncing {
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
