package raftnode

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/successor"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// loop drives Raft. Only the loop goroutine accesses it and its parts.
type loop struct {
	n   *Node
	raw *raft.RawNode

	term, commit, leader uint64
	state                raft.StateType
	lastIndex            uint64 // exact whenever no Ready is pending
	ownVote              uint64 // last term in which this process has synced a vote for itself
	barrier              uint64 // first index of this leader's term; 0 if not the leader
	everywhere           uint64 // highest committed index known to be on every member
	voters               []uint64
	joint                bool
	others               int               // number of other members
	heartbeat            time.Time         // when this leader last sent heartbeats
	incoming             *receivedSnapshot // handed to raft or being installed
	batch                []*proposal
	outbox               []*raftpb.Message

	reads          readRounds
	sends          snapshotSends
	transfers      transfers
	delayedCommits delayedCommits
	offers         offers
	conditions     conditions
	hangs          hangs
	obeyed         obeyed
	succession     succession
	electionDelay  electionDelay
	called         called
	outliers       outliers
	successors     successors
	priorities     priorities
	timedEntries   timedEntries
}

// init connects the loop and its parts to n.
func (l *loop) init(n *Node) {
	l.n = n
	l.reads = readRounds{n: n, l: l}
	l.sends = snapshotSends{n: n, l: l, sending: map[uint64]uint64{}, catchUps: map[uint64]catchUp{}, failures: map[uint64]int{}}
	l.transfers = transfers{n: n, l: l}
	l.delayedCommits = delayedCommits{
		n: n, l: l, byMember: map[uint64]*raftpb.Message{}, beaten: map[uint64]uint64{}, eager: map[uint64]bool{},
	}
	l.conditions = conditions{n: n, l: l, reports: map[uint64]report{}}
	l.hangs = hangs{n: n, l: l}
	l.successors = successors{n: n, l: l}
	l.priorities = priorities{n: n, l: l, probations: map[uint64]*successor.Probation{}}
	l.outliers.init(l)
}

func (l *loop) makeRaft() (err error) {
	defer recoverRaft(&err)
	l.raw, err = raft.NewRawNode(&raft.Config{
		ID:                        l.n.cfg.ID,
		ElectionTick:              l.n.cfg.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   l.n.storage,
		Applied:                   l.n.cfg.Applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             messageBytesMax,
		MaxCommittedSizePerReady:  applyBytesMax,
		MaxUncommittedEntriesSize: l.n.cfg.UncommittedBytesMax,
		MaxInflightMsgs:           inflightMessages,
		MaxInflightBytes:          inflightBytesMax,
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    newRaftLogger(l.n.cfg.Logger),
	})
	if err != nil {
		return err
	}
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // never returns an error
	l.reads.nonce = binary.LittleEndian.Uint64(nonce[:])
	_, l.lastIndex, _ = l.n.storage.extent()
	l.term, l.commit = l.n.storage.hardState.GetTerm(), l.n.storage.hardState.GetCommit()
	l.setMembers(l.n.cfg.ConfState)
	if len(l.n.cfg.Bootstrap) > 0 {
		if err := l.bootstrap(); err != nil {
			return err
		}
	}
	l.n.status.applied.Store(l.n.cfg.Applied)
	l.observe()
	return nil
}

// bootstrap appends the initial members to the log in ID order, so that all of them write identical
// entries.
func (l *loop) bootstrap() error {
	peers := slices.Clone(l.n.cfg.Bootstrap)
	slices.SortFunc(peers, func(a, b raft.Peer) int { return cmp.Compare(a.ID, b.ID) })
	cs := &raftpb.ConfState{}
	for _, p := range peers {
		cs.Voters = append(cs.Voters, p.ID)
	}
	if !slices.Contains(cs.Voters, l.n.cfg.ID) {
		return fmt.Errorf("member %x is not in the initial cluster", l.n.cfg.ID)
	}
	l.setMembers(cs)
	return l.raw.Bootstrap(peers)
}

// run is the loop goroutine. Each iteration waits for one input, drains a bounded number of other
// pending inputs, and dispatches Raft's output.
func (l *loop) run() (err error) {
	defer recoverRaft(&err)
	ticker := clock.Boottime{}.NewTicker(l.n.cfg.Tick)
	defer ticker.Stop()
	defer l.refuseBatch(ErrStopped)
	delay := time.NewTimer(time.Hour)
	defer delay.Stop()
	l.delayedCommits.timer = delay
	l.outliers.timer = time.NewTimer(0)
	defer l.outliers.timer.Stop()
	l.begin()
	for {
		urgent, bulk, proposals := l.n.urgent, l.n.bulk, l.n.proposals
		if l.storageBusy() {
			urgent, bulk, proposals = nil, nil, nil
		}
		select {
		case <-l.n.ctx.Done():
			return nil
		case msgs := <-l.n.local:
			l.stepLocal(msgs)
		case f := <-l.n.control:
			f()
		case m := <-urgent:
			l.stepPeer(m)
		case m := <-bulk:
			l.stepPeer(m)
		case p := <-proposals:
			l.batch = append(l.batch, p)
		case s := <-l.n.received:
			l.stepSnapshot(s)
		case id := <-l.n.lost:
			l.raw.ReportUnreachable(id)
		case id := <-l.n.gone:
			l.succession.noteGone(l, id)
		case <-l.n.reads.wake:
			l.reads.woken()
		case <-delay.C:
			l.delayedCommits.delayEnded()
		case <-l.outliers.timer.C:
			l.outliers.round()
		case <-ticker.C():
			l.tick()
		}
		l.drain()
		l.iterate()
	}
}

// iterate ends a loop iteration: it dispatches Raft's output and handles pending snapshots and
// proposals.
func (l *loop) iterate() {
	l.flush()
	if l.offerSnapshot() {
		l.flush()
	}
	l.settleSnapshot()
	l.offers.send(l)
	l.propose()
}

// begin runs before the first input.
func (l *loop) begin() {
	l.campaignAlone()
	l.flush()
}

// drain processes pending inputs, so that one Ready covers them all.
func (l *loop) drain() {
	for range cap(l.n.local) {
		select {
		case msgs := <-l.n.local:
			l.stepLocal(msgs)
			continue
		default:
		}
		break
	}
	if l.storageBusy() {
		return
	}
	for range inboxMax {
		select {
		case m := <-l.n.urgent:
			l.stepPeer(m)
			continue
		case m := <-l.n.bulk:
			l.stepPeer(m)
			continue
		default:
		}
		break
	}
	for len(l.batch) < proposalsPerRound {
		select {
		case p := <-l.n.proposals:
			l.batch = append(l.batch, p)
			continue
		default:
		}
		break
	}
}

// storageBusy reports whether a work queue is too full to take another Ready without blocking. One
// slot in the apply queue is reserved for the append goroutine's snapshot installation.
func (l *loop) storageBusy() bool {
	return len(l.n.appendQ) >= cap(l.n.appendQ)-1 || len(l.n.applyQ) >= cap(l.n.applyQ)-1
}

func (l *loop) tick() {
	l.hangs.tick()
	stallChanged := l.n.status.stall.tick(l)
	l.assess()
	if stallChanged {
		l.n.cfg.HealthChanged()
	}
	if !l.storageBusy() { // skip Raft's tick behind a hung disk: heartbeats would pile up, and the others should elect a leader
		l.successors.tick()
		l.conditions.tick()
		l.assess()
		l.stepDown()
		l.priorities.tick()
		l.reads.release()
		if !l.electionDelay.skipsTick(l) {
			l.raw.Tick()
		}
		l.countHeartbeat()
		l.succession.tick(l)
	}
	l.called.ticks++
	l.n.Silences.Tick(l.n.cfg.Tick, l.n.cfg.ID, l.leader, l.voters)
	l.outliers.tick()
	l.sends.tick()
	l.delayedCommits.release()
	l.reads.tick()
	l.transfers.repeat()
	l.transfers.settle()
	l.cutLog()
}

// stepLocal passes responses from the storage goroutines to Raft.
func (l *loop) stepLocal(msgs []*raftpb.Message) {
	for _, m := range msgs {
		l.timedEntries.observe(m)
		l.offers.noteSync(l, m)
		_ = l.raw.Step(m) // a stale response is not an error
		switch {
		case m.GetType() == raftpb.MsgVoteResp:
			l.ownVote = m.GetTerm()
			l.observe()
		case m.GetType() == raftpb.MsgStorageApplyResp:
			l.campaignAlone()
			l.called.answer(l)
		case m.GetType() == raftpb.MsgStorageAppendResp && m.Snapshot != nil:
			l.snapshotDone()
		}
	}
}

// stepPeer passes a peer's message to Raft, ignoring the error for a response from an unknown
// member. A sole voter drops read index requests until it has committed an entry in its term,
// because Raft would answer them too early; the sender retries.
func (l *loop) stepPeer(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgReadIndex && l.alone() && l.voters[0] == l.n.cfg.ID && !l.termBegan() {
		return
	}
	if m.GetType() == msgReport {
		l.outliers.receive(m)
		return
	}
	if !l.consistent(m) || l.succession.ignores(m) || !l.conditions.admits(m) || !l.electionDelay.admits(l, m) {
		return
	}
	l.timedEntries.observe(m)
	if m.GetType() == raftpb.MsgHeartbeatResp {
		l.n.Silences.Heard(m.GetFrom())
	}
	l.delayedCommits.noteEager(m)
	l.succession.heard(l, m)
	if m.GetType() == raftpb.MsgReadIndex {
		l.offers.markRead(m)
	}
	if l.reads.holds(m) || l.answersAtOnce(m) {
		return
	}
	if m.GetType() == raftpb.MsgHeartbeat { // Now is later than the start of any read that m helps to confirm
		l.obeyed.helped(m.GetTerm(), l.n.cfg.Now())
		l.everywhere = m.GetIndex()
	}
	_ = l.raw.Step(m)
	if m.GetType() == raftpb.MsgHeartbeat && m.GetFrom() == l.leader {
		l.reads.start(true)
	}
	if m.GetType() == raftpb.MsgTimeoutNow {
		l.priorities.called(m)
		l.called = called{by: m, last: l.lastIndex}
	}
}

func (l *loop) alone() bool { return len(l.voters) == 1 && !l.joint }

// flush dispatches Raft's output until there is no more or a work queue is full.
func (l *loop) flush() {
	for !l.storageBusy() && l.raw.HasReady() {
		rd := l.raw.Ready()
		l.noteReady(&rd)
		l.outliers.timeCommit(len(rd.Entries) > 0)
		l.dispatch(holdVoteRequests(rd.Messages))
		l.observe()
		l.transfers.settle() // after observe, so that waiters see the new Status
		l.reads.answer(rd.ReadStates)
		l.reads.startRound()
	}
}

func (l *loop) noteReady(rd *raft.Ready) {
	if !raft.IsEmptySnap(rd.Snapshot) {
		l.lastIndex = rd.Snapshot.GetMetadata().GetIndex()
		l.setMembers(rd.Snapshot.GetMetadata().GetConfState())
		if l.incoming != nil {
			l.incoming.accepted = true
		}
	}
	if k := len(rd.Entries); k > 0 {
		l.lastIndex = rd.Entries[k-1].GetIndex()
	}
	formerLeader := l.leader
	if rd.SoftState != nil {
		l.noteLead()
		if lead := rd.SoftState.Lead; lead != 0 && lead != l.leader {
			l.succession = succession{}
		}
		l.leader, l.state = rd.SoftState.Lead, rd.SoftState.RaftState
		if l.state != raft.StateLeader {
			l.sends.cancel()
			l.conditions.forgetPeers()
		} else {
			l.conditions.updateRestriction()
		}
		l.assess()
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		if term := rd.HardState.GetTerm(); term != l.term {
			l.noteLead()
			l.term, l.barrier, l.offers = term, 0, offers{}
			l.n.status.offering.Store(false)
		}
		l.commit = rd.HardState.GetCommit()
	}
	if l.leader != formerLeader {
		logLeaderChange(l.n.cfg.Logger, l.n.cfg.ID, formerLeader, l.leader, l.term)
	}
	l.offers.noteEntries(rd.Entries)
	if l.state != raft.StateLeader {
		l.barrier = 0
	} else if i := slices.IndexFunc(rd.Entries, func(e *raftpb.Entry) bool { return e.GetTerm() == l.term }); i >= 0 && l.barrier == 0 {
		l.barrier = rd.Entries[i].GetIndex()
	}
}

// dispatch routes each message of a Ready to its goroutine or peer. On a follower, append work is
// queued last: the leader is waiting for it, and on a busy CPU the most recently woken goroutine
// runs first.
func (l *loop) dispatch(msgs []*raftpb.Message) {
	if last := len(msgs) - 1; last > 0 && l.state != raft.StateLeader && msgs[last].GetTo() == raft.LocalApplyThread &&
		msgs[last-1].GetTo() == raft.LocalAppendThread && msgs[last-1].Snapshot == nil {
		msgs[last], msgs[last-1] = msgs[last-1], msgs[last]
	}
	out := l.outbox[:0]
	for i, m := range msgs {
		l.trimProbe(m, msgs[i+1:])
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			work := appendWork{msg: m, queued: l.n.cfg.Now()}
			if m.Snapshot != nil {
				work.snapshot = l.incoming
			}
			l.n.condition.unwritten.Add(storedBytes(m.GetEntries()))
			l.n.appendQ <- work // does not block: flush checked storageBusy
		case m.GetTo() == raft.LocalApplyThread:
			l.n.applyQ <- applyWork{msg: m, timedEntries: l.timedEntries.take(m.GetEntries())}
		case !l.conditions.releases(m):
		case m.GetType() == raftpb.MsgSnap:
			l.sends.start(m)
		case m.GetType() == raftpb.MsgHeartbeat && superseded(m, msgs[i+1:]):
		case m.GetType() == raftpb.MsgHeartbeat:
			m.Index = new(l.everywhere) // Raft does not use this field in heartbeats
			l.delayedCommits.beats(m)
			out = append(out, m)
		case m.GetType() == raftpb.MsgTimeoutNow:
			m.Context = []byte(l.transfers.chosenBy)
			out = append(out, m)
		case m.GetType() == raftpb.MsgReadIndexResp:
			out = l.delayedCommits.answers(out, coverOffers(m))
		case l.offers.replaces(m), l.delayedCommits.delays(m):
		default:
			out = append(out, m)
		}
	}
	if len(out) > 0 {
		l.n.transport.Send(out)
	}
	clear(out) // allow garbage collection
	l.outbox = out
}

// setMembers records the current membership.
func (l *loop) setMembers(cs *raftpb.ConfState) {
	l.obeyed.moved(l.n.cfg.Now())
	l.voters, l.joint = slices.Clone(cs.GetVoters()), len(cs.GetVotersOutgoing()) > 0
	l.outliers.setVoters(l.voters)
	l.others = 0
	for _, id := range slices.Concat(cs.GetVoters(), cs.GetLearners()) {
		if id != l.n.cfg.ID {
			l.others++
		}
	}
	l.n.status.learner.Store(slices.Contains(cs.GetLearners(), l.n.cfg.ID))
}
