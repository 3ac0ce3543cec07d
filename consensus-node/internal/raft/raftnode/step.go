package raftnode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Stepper drives a Node on a single thread, instead of Run, for simulation. Each call runs one step
// of one of the node's goroutines, and nothing happens between calls. The steps are the same
// functions that the goroutines run, so any order of enabled steps is a possible goroutine
// schedule.
//
// A Stepper is not safe for concurrent use. A failed step returns a [*FatalError], after which no
// more steps may be taken. The only Node methods that may be called are those that report its state,
// SetCondition, and ApplyConfChange (from within Apply).
type Stepper struct {
	n      *Node
	append *appender
	// installing is the append work that is waiting for its snapshot to be installed.
	installing  appendWork
	install     *installWork
	begun       int // how much queued work the log write in progress covers, or 0
	dbSnapshots []*Sending
	fatal       error // first failure, possibly of a loop step nested in another step
}

// NewStepper returns a Stepper for a node that is not running, and runs its first step. queue is
// the capacity of each work queue and is raised to at least 4.
func NewStepper(n *Node, transport Transport, applier Applier, queue int) (*Stepper, error) {
	if !n.started.CompareAndSwap(false, true) {
		return nil, errors.New("raft: the node is already running")
	}
	n.transport, n.applier = transport, applier
	queue = max(queue, 4)
	n.appendQ, n.applyQ = make(chan appendWork, queue), make(chan applyWork, queue)
	s := &Stepper{n: n, append: startAppender(n)}
	n.stepper = s
	return s, s.input(n.loop.begin)
}

// input runs one loop iteration with f as its input.
func (s *Stepper) input(f func()) error {
	if s.fatal != nil {
		return s.fatal
	}
	return s.ended(CauseRaft, s.round(f))
}

func (s *Stepper) round(f func()) (err error) {
	defer recoverRaft(&err)
	f()
	s.n.loop.iterate()
	if failed := s.n.fatal(); failed != nil {
		return failed.Err
	}
	return nil
}

// do runs the loop's part of another goroutine's step.
func (s *Stepper) do(f func()) error {
	if s.input(f) != nil {
		return ErrStopped // as Node.do returns after the loop has exited
	}
	return nil
}

// ended records err and returns the node's fatal error. A loop failure takes precedence, because it
// causes the others.
func (s *Stepper) ended(cause Cause, err error) error {
	if s.fatal == nil && err != nil {
		s.fatal = &FatalError{Cause: cause, Err: err}
	}
	return s.fatal
}

// Busy reports whether a work queue is full. The loop then accepts no messages or proposals.
func (s *Stepper) Busy() bool { return s.n.loop.storageBusy() }

// Tick advances the clock by one tick.
func (s *Stepper) Tick() error { return s.input(s.n.loop.tick) }

// ReportDue returns the value of Config.Now at which Report is due, or false if the node sends no reports
// or only at ticks.
func (s *Stepper) ReportDue() (time.Duration, bool) {
	detector := s.n.loop.outliers.detector
	return detector.Due(), detector.Active() && !detector.Resting()
}

// Report sends the latency reports of one round.
func (s *Stepper) Report() error { return s.input(s.n.loop.outliers.round) }

// Deliver delivers messages from other members, like Step. Do not call it while the node is Busy.
func (s *Stepper) Deliver(msgs ...*raftpb.Message) error {
	return s.input(func() {
		for _, m := range msgs {
			if acceptable(m, s.n.cfg.ID) {
				s.n.loop.stepPeer(m)
			}
		}
	})
}

// ReportUnreachable reports that a message to member id was lost.
func (s *Stepper) ReportUnreachable(id uint64) error {
	return s.input(func() { s.n.loop.raw.ReportUnreachable(id) })
}

// ReportGone reports that the process of member id has exited.
func (s *Stepper) ReportGone(id uint64) error {
	return s.input(func() { s.n.loop.succession.noteGone(&s.n.loop, id) })
}

// CanAnswer reports whether storage responses are waiting for Answer.
func (s *Stepper) CanAnswer() bool { return len(s.n.local) > 0 }

// Answer passes all pending storage responses to the loop.
func (s *Stepper) Answer() error {
	return s.input(func() {
		for s.CanAnswer() {
			s.n.loop.stepLocal(<-s.n.local)
		}
	})
}

// full reports whether the responses of another storage step might overflow the queue.
func (s *Stepper) full() bool { return len(s.n.local) > cap(s.n.local)/2 }

// CanAppend reports whether the append goroutine has work to do.
func (s *Stepper) CanAppend() bool {
	if s.full() {
		return false
	}
	if s.install != nil {
		return s.installed()
	}
	return len(s.n.appendQ) > 0
}

func (s *Stepper) installed() bool {
	select {
	case <-s.install.done:
		return true
	default:
		return false
	}
}

// BeginAppend makes the node measure a log write as in progress until the next Append, which then writes only the work
// that is queued now.
func (s *Stepper) BeginAppend() {
	s.begun = len(s.n.appendQ)
	s.n.loop.outliers.log.begin(0)
}

// NeedsSync reports whether the queued append work has more to store than a commit index.
func (s *Stepper) NeedsSync() (needs bool) {
	written := &s.append.written
	for range len(s.n.appendQ) {
		w := <-s.n.appendQ
		m := w.msg
		votes := m.GetTerm() != 0 && (m.GetTerm() != written.GetTerm() || m.GetVote() != written.GetVote())
		needs = needs || w.cut != nil || votes || m.GetSnapshot() != nil || len(m.GetEntries()) > 0
		s.n.appendQ <- w
	}
	return needs
}

// SendEarly delivers the selected responses of the queued log writes without waiting for those writes. That breaks the
// node's guarantees, and shows whether a simulation would notice.
func (s *Stepper) SendEarly(selected func(*raftpb.Message) bool) {
	if s.full() {
		return
	}
	var early []*raftpb.Message
	for range len(s.n.appendQ) {
		w := <-s.n.appendQ
		if w.msg != nil {
			w.msg.Responses = slices.DeleteFunc(w.msg.GetResponses(), func(m *raftpb.Message) bool {
				if selected(m) {
					early = append(early, m)
				}
				return selected(m)
			})
		}
		s.n.appendQ <- w
	}
	s.append.deliver(early)
}

// Append writes all queued append work and delivers its responses. It stops early at a snapshot,
// which Apply must install first.
func (s *Stepper) Append() error {
	defer s.n.loop.outliers.log.end(false) // of BeginAppend, if the work needs no write
	return s.ended(CauseLog, s.appendAll())
}

func (s *Stepper) appendAll() error {
	if s.install != nil {
		if !s.installed() {
			return nil
		}
		w := s.installing
		s.installing, s.install = appendWork{}, nil
		if err := s.append.installed(w.msg); err != nil {
			return err
		}
	}
	count := cmp.Or(s.begun, len(s.n.appendQ))
	s.begun = 0
	for range count {
		w := <-s.n.appendQ
		install, err := s.append.take(w)
		if err != nil {
			return err
		}
		if install != nil {
			s.installing, s.install = w, install
			return nil
		}
	}
	return s.append.write()
}

// Confirm calls Log.Confirm, as the append goroutine does when idle.
func (s *Stepper) Confirm() error {
	if s.install != nil {
		return nil
	}
	return s.ended(CauseLog, s.n.cfg.Log.Confirm())
}

// CanApply reports whether the apply goroutine has work to do.
func (s *Stepper) CanApply() bool { return len(s.n.applyQ) > 0 && !s.full() }

// Apply applies the next work item: committed entries or a snapshot.
func (s *Stepper) Apply() error {
	if !s.CanApply() {
		return nil
	}
	return s.ended(CauseApply, s.n.applyLoop.apply(<-s.n.applyQ))
}

// Proposal is a proposal submitted to the loop.
type Proposal struct {
	p      *proposal
	answer *proposalAnswer
}

// Propose submits data like [Node.Propose]. The answer may be delayed while the node is Busy.
func (s *Stepper) Propose(data []byte) (*Proposal, error) {
	e, err := normalEntry(data)
	if err != nil {
		return nil, err
	}
	return s.propose(e)
}

// ProposeConfChange submits a membership change like [Node.ProposeConfChange].
func (s *Stepper) ProposeConfChange(cc raftpb.ConfChangeI) (*Proposal, error) {
	e, err := confChangeEntry(cc)
	if err != nil {
		return nil, err
	}
	return s.propose(e)
}

func (s *Stepper) propose(e *raftpb.Entry) (*Proposal, error) {
	p := newProposal(e)
	return &Proposal{p: p}, s.input(func() { s.n.loop.batch = append(s.n.loop.batch, p) })
}

// Answer returns the result of the proposal, or false if there is none yet.
func (p *Proposal) Answer() (Position, error, bool) { //nolint:revive // the error is the proposal's result, not this call's
	if p.answer == nil {
		select {
		case a := <-p.p.answer:
			p.answer = &a
		default:
			return Position{}, nil, false
		}
	}
	return p.answer.pos, p.answer.err, true
}

// Withdraw abandons the proposal, as canceling Propose's context does. It reports whether the entry
// was definitely not proposed.
func (p *Proposal) Withdraw() bool { return p.p.claimed.CompareAndSwap(false, true) }

// Read is one reader in a read index round.
type Read struct{ r *readRound }

// JoinRead joins the next read index round, as [Node.ReadIndex] does.
func (s *Stepper) JoinRead() *Read { return &Read{s.n.reads.join(true)} }

// JoinPeriodicRead is JoinRead for [Node.PeriodicReadIndex].
func (s *Stepper) JoinPeriodicRead() *Read { return &Read{s.n.joinPeriodic()} }

// CanAsk reports whether there is a new read index round that the loop has not seen.
func (s *Stepper) CanAsk() bool { return len(s.n.reads.wake) > 0 }

// Ask notifies the loop of a new read index round.
func (s *Stepper) Ask() error {
	return s.input(func() {
		if s.CanAsk() {
			<-s.n.reads.wake
			s.n.loop.reads.startRound()
		}
	})
}

// Index returns the read index, or false if there is none yet.
func (r *Read) Index() (uint64, bool) {
	select {
	case <-r.r.done:
		return r.r.index, true
	default:
		return 0, false
	}
}

// Leave abandons the read, as canceling its context does.
func (r *Read) Leave() { r.r.readers.Add(-1) }

// TransferLeader starts a transfer like [Node.TransferLeader]. The result is sent on the channel.
func (s *Stepper) TransferLeader(to uint64) (<-chan error, error) {
	done := make(chan error, 1)
	return done, s.input(func() { s.n.loop.transfers.start(done, to) })
}

// HandOverTo starts a transfer like [Node.HandOverTo] if there is a successor now.
func (s *Stepper) HandOverTo(stays func(id uint64) bool) error {
	return s.input(func() { s.n.loop.transfers.leave(make(chan error, 1), stays) })
}

// Receive offers a snapshot like [Node.ReceiveSnapshot]. The result is sent on the channel.
func (s *Stepper) Receive(m *raftpb.Message, path string) (<-chan error, error) {
	r, err := s.n.newReceived(m, path)
	if err != nil {
		refused := make(chan error, 1)
		refused <- err
		return refused, s.fatal
	}
	return r.answer, s.input(func() { s.n.loop.stepSnapshot(r) })
}

// Sending is one outgoing snapshot. Call Open, then Done.
type Sending struct {
	s    *Stepper
	raft *raftpb.Message
}

// Sendings returns the snapshots that Raft has requested since the last call.
func (s *Stepper) Sendings() []*Sending {
	all := s.dbSnapshots
	s.dbSnapshots = nil
	return all
}

// To returns the ID of the receiving member.
func (w *Sending) To() uint64 { return w.raft.GetTo() }

// Open opens the snapshot and returns it with the message to send. The caller must close the
// snapshot.
func (w *Sending) Open() (*raftpb.Message, DBSnapshot, error) {
	return w.s.n.openDBSnapshot(w.s.n.ctx, w.raft)
}

// Done reports the result to Raft. A nil err means that the receiver installed the snapshot.
func (w *Sending) Done(err error) error {
	w.s.n.reportSent(w.To(), err)
	return w.s.fatal
}

// Close stops the node as a process exit would: nothing more is written, and waiters are released.
func (s *Stepper) Close() {
	s.n.cancel(context.Canceled)
	s.n.loop.refuseBatch(ErrStopped)
	close(s.n.done)
	s.n.status.stop()
}
