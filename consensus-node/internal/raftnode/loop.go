package raftnode

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// runLoop owns the RawNode. Each iteration waits for one input, drains a bounded number of other
// pending inputs, and dispatches Raft's output.
func (n *Node) runLoop() (err error) {
	defer recoverRaft(&err)
	ticks, stop := n.ticks()
	defer stop()
	defer n.refuseBatch(ErrStopped)
	hold := time.NewTimer(time.Hour)
	defer hold.Stop()
	n.loop.held.timer = hold
	n.begin()
	for {
		urgent, bulk, proposals := n.urgent, n.bulk, n.proposals
		if n.storageBusy() {
			urgent, bulk, proposals = nil, nil, nil
		}
		select {
		case <-n.ctx.Done():
			return nil
		case msgs := <-n.local:
			n.stepLocal(msgs)
		case f := <-n.control:
			f()
		case m := <-urgent:
			n.stepPeer(m)
		case m := <-bulk:
			n.stepPeer(m)
		case p := <-proposals:
			n.loop.batch = append(n.loop.batch, p)
		case s := <-n.received:
			n.stepSnapshot(s)
		case id := <-n.lost:
			n.raw.ReportUnreachable(id)
		case id := <-n.gone:
			n.noteGone(id)
		case <-n.reads.wake:
			n.startRound()
		case <-hold.C:
			n.holdEnded()
		case <-ticks:
			n.tick()
		}
		n.drain()
		n.turn()
	}
}

// turn ends a loop iteration: it dispatches Raft's output and handles pending snapshots and
// proposals.
func (n *Node) turn() {
	n.flush()
	if n.offerSnapshot() {
		n.flush()
	}
	n.settleSnapshot()
	n.propose()
}

// begin runs before the first input.
func (n *Node) begin() {
	n.campaignAlone()
	n.flush()
}

// drain processes pending inputs, so that one Ready covers them all.
func (n *Node) drain() {
	for range cap(n.local) {
		select {
		case msgs := <-n.local:
			n.stepLocal(msgs)
			continue
		default:
		}
		break
	}
	if n.storageBusy() {
		return
	}
	for range inboxMax {
		select {
		case m := <-n.urgent:
			n.stepPeer(m)
			continue
		case m := <-n.bulk:
			n.stepPeer(m)
			continue
		default:
		}
		break
	}
	for len(n.loop.batch) < proposalsPerRound {
		select {
		case p := <-n.proposals:
			n.loop.batch = append(n.loop.batch, p)
			continue
		default:
		}
		break
	}
}

// storageBusy reports whether a work queue is too full to take another Ready without blocking. One
// slot in the apply queue is reserved for the append goroutine's snapshot installation.
func (n *Node) storageBusy() bool {
	return len(n.appendQ) >= cap(n.appendQ)-1 || len(n.applyQ) >= cap(n.applyQ)-1
}

func (n *Node) tick() {
	if !n.storageBusy() { // otherwise heartbeats pile up behind a hung disk; let the others elect
		n.tickCondition()
		n.raw.Tick()
		n.countHeartbeat()
		n.succeed()
		n.leaveSlowLog()
	}
	n.loop.called.ticks++
	n.tickSnapshots()
	n.release()
	n.tickReads()
	n.repeatTransfer()
	n.tickTransfers()
	n.cutLog()
}

// stepLocal passes responses from the storage goroutines to Raft.
func (n *Node) stepLocal(msgs []*raftpb.Message) {
	for _, m := range msgs {
		_ = n.raw.Step(m) // a stale response is not an error
		switch {
		case m.GetType() == raftpb.MsgStorageApplyResp:
			n.campaignAlone()
			n.answerCall()
		case m.GetType() == raftpb.MsgStorageAppendResp && m.Snapshot != nil:
			n.snapshotDone()
		}
	}
}

// stepPeer passes a peer's message to Raft, ignoring the error for a response from an unknown
// member. A sole voter drops read index requests until it has committed an entry in its term,
// because Raft would answer them too early; the sender retries.
func (n *Node) stepPeer(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgReadIndex && n.alone() && n.loop.voters[0] == n.cfg.ID && !n.termBegan() {
		return
	}
	if !n.admits(m) {
		return
	}
	n.noteEager(m)
	n.heard(m)
	if m.GetType() == raftpb.MsgHeartbeat { // this timestamp is later than the start of any read it confirms
		n.loop.obeyed.helped(m.GetTerm(), n.cfg.Now())
		n.loop.everywhere = m.GetIndex()
	}
	_ = n.raw.Step(m)
	if m.GetType() == raftpb.MsgTimeoutNow {
		n.loop.called = called{by: m, last: n.loop.lastIndex}
	}
}

// campaignAlone makes a sole voter the leader without waiting for an election timeout.
func (n *Node) campaignAlone() {
	l := &n.loop
	if n.alone() && l.voters[0] == n.cfg.ID && l.leader == 0 && l.state == raft.StateFollower {
		_ = n.raw.Campaign() // refused while membership changes are unapplied; retried after apply
	}
}

func (n *Node) alone() bool { return len(n.loop.voters) == 1 && !n.loop.joint }

// flush dispatches Raft's output until there is no more or a work queue is full.
func (n *Node) flush() {
	for !n.storageBusy() && n.raw.HasReady() {
		rd := n.raw.Ready()
		n.noteReady(&rd)
		n.dispatch(rd.Messages)
		n.observe()
		n.tickTransfers() // after observe, so that waiters see the new Status
		n.answerReads(rd.ReadStates)
		n.startRound()
	}
}

func (n *Node) noteReady(rd *raft.Ready) {
	l := &n.loop
	if !raft.IsEmptySnap(rd.Snapshot) {
		l.lastIndex = rd.Snapshot.GetMetadata().GetIndex()
		n.setMembers(rd.Snapshot.GetMetadata().GetConfState())
	}
	if k := len(rd.Entries); k > 0 {
		l.lastIndex = rd.Entries[k-1].GetIndex()
	}
	n.acceptSnapshot(rd.Snapshot)
	if rd.SoftState != nil {
		n.noteLead()
		if lead := rd.SoftState.Lead; lead != 0 && lead != l.leader {
			l.succession = succession{}
		}
		l.leader, l.state = rd.SoftState.Lead, rd.SoftState.RaftState
		if l.state != raft.StateLeader {
			n.endSends()
			n.forgetPeerConditions()
		} else {
			n.updateRestriction()
		}
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		if term := rd.HardState.GetTerm(); term != l.term {
			n.noteLead()
			l.term, l.barrier = term, 0
		}
		if commit := rd.HardState.GetCommit(); commit != l.commit {
			l.commit = commit
			if n.cfg.Hooks.Committed != nil {
				n.cfg.Hooks.Committed(commit)
			}
		}
	}
	if l.state != raft.StateLeader {
		l.barrier = 0
	} else if i := slices.IndexFunc(rd.Entries, func(e *raftpb.Entry) bool { return e.GetTerm() == l.term }); i >= 0 && l.barrier == 0 {
		l.barrier = rd.Entries[i].GetIndex()
	}
}

// dispatch routes each message of a Ready to its goroutine or peer. On a follower, append work is
// queued last: the leader is waiting for it, and on a busy CPU the most recently woken goroutine
// runs first.
func (n *Node) dispatch(msgs []*raftpb.Message) {
	if last := len(msgs) - 1; last > 0 && n.loop.state != raft.StateLeader && msgs[last].GetTo() == raft.LocalApplyThread &&
		msgs[last-1].GetTo() == raft.LocalAppendThread && msgs[last-1].Snapshot == nil {
		msgs[last], msgs[last-1] = msgs[last-1], msgs[last]
	}
	out := n.loop.outbox[:0]
	for _, m := range msgs {
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			work := appendWork{msg: m}
			if m.Snapshot != nil {
				work.snapshot = n.loop.incoming
			}
			n.condition.unwritten.Add(storedBytes(m.GetEntries()))
			n.appendQ <- work // does not block: flush checked storageBusy
		case m.GetTo() == raft.LocalApplyThread:
			n.applyQ <- applyWork{msg: m}
		case !n.releases(m):
		case m.GetType() == raftpb.MsgSnap:
			n.sendSnapshot(m)
		case m.GetType() == raftpb.MsgHeartbeat:
			m.Index = new(n.loop.everywhere) // Raft does not use this field in heartbeats
			n.loop.held.beats(m)
			out = append(out, m)
		case m.GetType() == raftpb.MsgReadIndexResp:
			out = n.answers(out, m)
		case n.holds(m):
		default:
			out = append(out, m)
		}
	}
	if len(out) > 0 {
		n.transport.Send(out)
	}
	clear(out) // allow garbage collection
	n.loop.outbox = out
}

// setMembers records the current membership.
func (n *Node) setMembers(cs *raftpb.ConfState) {
	n.loop.obeyed.moved(n.cfg.Now())
	n.loop.voters, n.loop.joint = slices.Clone(cs.GetVoters()), len(cs.GetVotersOutgoing()) > 0
	n.loop.others = 0
	for _, id := range slices.Concat(cs.GetVoters(), cs.GetLearners()) {
		if id != n.cfg.ID {
			n.loop.others++
		}
	}
	n.status.learner.Store(slices.Contains(cs.GetLearners(), n.cfg.ID))
}

// Step delivers a message from another member. It blocks while the node is busy, until ctx is done.
// Local-only messages are discarded, as are proposals, which must be made on the node that responds
// to the caller.
func (n *Node) Step(ctx context.Context, m *raftpb.Message) error {
	if !acceptable(m, n.cfg.ID) {
		return nil
	}
	in := n.urgent
	if m.GetType() == raftpb.MsgApp { // one queue for all appends: a reordered one is rejected
		in = n.bulk
	}
	select {
	case in <- m:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
}

// acceptable reports whether a peer may send m to this member on a message stream.
func acceptable(m *raftpb.Message, self uint64) bool {
	if from := m.GetFrom(); from == 0 || from == self || raft.IsLocalMsgTarget(from) || m.GetTo() != self || raft.IsLocalMsg(m.GetType()) {
		return false
	}
	if m.GetTerm() == 0 && m.GetType() != raftpb.MsgReadIndex {
		return false // Raft treats a message without a term as local
	}
	switch m.GetType() { //nolint:exhaustive // all other types are rejected
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow:
		return true
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return len(m.GetEntries()) == 1
	}
	return false
}

// ReportUnreachable reports that a message to member id was lost. It never blocks.
func (n *Node) ReportUnreachable(id uint64) {
	select {
	case n.lost <- id:
	default: // enough reports are already queued
	}
}
