package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// snapshotSendersMax limits the snapshots open for sending, because each one prevents reuse of
// database pages.
const snapshotSendersMax = 2

// snapshotBackoff follows a failed snapshot send. A snapshot may be large, and the cause of the
// failure may persist.
var snapshotBackoff = clock.Backoff{First: 500 * time.Millisecond, Max: 30 * time.Second}

// nothingHeld is a member's value in snapshotSends.sending during the backoff after a failed send. No log
// entries are retained for the member then.
const nothingHeld = math.MaxUint64

// receivedSnapshot is a snapshot waiting to be installed.
type receivedSnapshot struct {
	msg      *raftpb.Message
	path     string
	offered  bool // passed to Raft
	accepted bool // accepted by Raft; the node owns the file
	answer   chan error
}

// ReceiveSnapshot offers Raft the database snapshot at path, described by the MsgSnap m. The file
// must be verified, durable and named by [IncomingSnapshot]. It returns:
//
//   - nil once the snapshot is installed. The file no longer exists.
//   - [ErrSnapshotRefused] if the snapshot is not accepted. The caller still owns the file.
//   - [ErrStopped] if the node stopped meanwhile. The file must be kept, because the next start may
//     need it.
func (n *Node) ReceiveSnapshot(ctx context.Context, m *raftpb.Message, path string) error {
	s, err := n.newReceived(m, path)
	if err != nil {
		return err
	}
	if err := n.step(SnapshotReceived); err != nil {
		return err
	}
	select {
	case n.received <- s:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrSnapshotRefused, ctx.Err())
	case <-n.done:
		return fmt.Errorf("%w: %w", ErrSnapshotRefused, ErrStopped)
	}
	select { // ignore ctx: the file may be in use
	case err := <-s.answer:
		return err
	case <-n.done:
		return ErrStopped
	}
}

// newReceived validates a snapshot message.
func (n *Node) newReceived(m *raftpb.Message, path string) (*receivedSnapshot, error) {
	meta := m.GetSnapshot().GetMetadata()
	switch {
	case m.GetType() != raftpb.MsgSnap || m.GetTo() != n.cfg.ID || m.GetFrom() == 0 || m.GetTerm() == 0:
		return nil, fmt.Errorf("%w: not a snapshot message for this member", ErrSnapshotRefused)
	case meta.GetIndex() == 0 || meta.GetTerm() == 0 || len(meta.GetConfState().GetVoters()) == 0:
		return nil, fmt.Errorf("%w: its index, term or membership is missing", ErrSnapshotRefused)
	}
	return &receivedSnapshot{msg: m, path: path, answer: make(chan error, 1)}, nil
}

// stepSnapshot queues a received snapshot, or rejects it if another is in progress.
func (l *loop) stepSnapshot(s *receivedSnapshot) {
	if l.incoming != nil {
		s.answer <- ErrSnapshotBusy
		return
	}
	l.incoming = s
}

// offerSnapshot passes the received snapshot to Raft and reports whether it did. The next Ready
// shows whether Raft accepted it. The offer waits until all committed entries are applied: Raft
// adopts a snapshot's membership immediately, and an older membership change must not be applied on
// top of it.
func (l *loop) offerSnapshot() bool {
	s := l.incoming
	if s == nil || s.offered {
		return false
	}
	if st := l.raw.BasicStatus(); st.Applied < st.GetCommit() {
		return false
	}
	s.offered = true
	_ = l.raw.Step(s.msg)
	return true
}

// settleSnapshot rejects an offered snapshot that Raft did not accept.
func (l *loop) settleSnapshot() {
	if s := l.incoming; s != nil && s.offered && !s.accepted && !l.raw.HasReady() {
		s.answer <- ErrSnapshotIgnored
		l.incoming = nil
	}
}

// snapshotDone completes ReceiveSnapshot once Raft has been notified of the installation.
func (l *loop) snapshotDone() {
	if s := l.incoming; s != nil && s.accepted {
		s.answer <- nil
		l.incoming = nil
	}
}

// installSnapshot writes the snapshot record to the log and queues the installation for the apply
// goroutine. It runs on the append goroutine. The record must come first: at startup, a database
// ahead of its log indicates a lost log and is rejected, whereas a pending snapshot is simply
// installed.
func (a *appender) installSnapshot(meta *raftpb.SnapshotMetadata, s *receivedSnapshot) (*installWork, error) {
	if s == nil {
		return nil, errors.New("raft accepted a snapshot without a database file")
	}
	began := time.Now()
	if err := a.n.cfg.Log.RecordSnapshot(snapshotRecord(meta)); err != nil {
		return nil, err
	}
	if err := a.n.step(SnapshotMarked); err != nil {
		return nil, err
	}
	w := &installWork{meta: meta, path: s.path, done: make(chan struct{}), began: began}
	select {
	case a.n.applyQ <- applyWork{install: w}:
	case <-a.n.ctx.Done():
		return nil, a.n.ctx.Err()
	}
	return w, nil
}

func snapshotRecord(meta *raftpb.SnapshotMetadata) wal.SnapshotRecord {
	return wal.SnapshotRecord{Index: meta.GetIndex(), Term: meta.GetTerm(), ConfState: meta.GetConfState()}
}

// awaitInstall waits until the snapshot is installed.
func (a *appender) awaitInstall(w *installWork) error {
	select {
	case <-w.done:
		return nil
	case <-a.n.ctx.Done():
		return a.n.ctx.Err()
	}
}

// step reports an installation step to the hook.
func (n *Node) step(s SnapshotStep) error {
	if n.cfg.OnSnapshotStep == nil {
		return nil
	}
	return n.cfg.OnSnapshotStep(s)
}

// snapshotSends tracks outgoing snapshots and their receivers' catch-up. The loop owns it.
type snapshotSends struct {
	n *Node
	l *loop

	sending  map[uint64]uint64  // index of the snapshot being sent, by member; 0 until known
	catchUps map[uint64]catchUp // members catching up after a snapshot
	again    bool               // a member needed a second snapshot
	calm     int                // consecutive ticks with sending and catchUps empty
	short    int                // consecutive ticks in which the quorum needs a snapshot receiver
	failures map[uint64]int     // consecutive failed snapshot sends, by member
	leading  context.Context    // context of snapshot sends; nil until this leader sends one
	depose   context.CancelFunc
}

// start begins sending a snapshot to the recipient of m.
func (s *snapshotSends) start(m *raftpb.Message) {
	to, sending := m.GetTo(), s.sending
	if _, busy := sending[to]; busy || s.countOpen() >= snapshotSendersMax {
		s.l.raw.ReportSnapshot(to, raft.SnapshotFailure) // Raft retries after a heartbeat
		return
	}
	if _, again := s.catchUps[to]; again {
		s.again = true
	}
	sending[to] = 0
	delete(s.catchUps, to)
	if s.n.stepper != nil {
		s.n.stepper.dbSnapshots = append(s.n.stepper.dbSnapshots, &Sending{s: s.n.stepper, raft: m})
		return
	}
	if s.leading == nil {
		s.leading, s.depose = context.WithCancel(s.n.ctx)
	}
	leading := s.leading
	s.n.senders.Go(func() {
		err := s.n.sendDBSnapshot(leading, m)
		if err != nil && leading.Err() == nil {
			s.n.pauseSending(leading, to, err)
		}
		s.n.reportSent(to, err)
	})
}

// countOpen returns the number of snapshots being sent, excluding those in backoff.
func (s *snapshotSends) countOpen() (count int) {
	for _, index := range s.sending {
		if index != nothingHeld {
			count++
		}
	}
	return count
}

// shortTicks is for how many consecutive ticks a quorum must be impossible without the members that await a
// snapshot before their snapshots bypass the rate limit. All peers briefly appear inactive after an election
// and whenever Raft resets its activity flags.
const shortTicks = 3

// tick lets outgoing snapshots bypass the rate limit if nothing can commit until one arrives, or if a member
// fell behind the log again while catching up from a snapshot, which could otherwise repeat forever.
func (s *snapshotSends) tick() {
	if s.calm++; len(s.sending)+len(s.catchUps) > 0 {
		s.calm = 0
	}
	s.again = s.again && s.calm <= 2*s.n.cfg.ElectionTicks // Raft resends a snapshot only after the member responds
	if len(s.sending) == 0 {
		s.short = 0
		return
	}
	peers, up := s.l.peers(), 0
	for _, id := range s.l.voters {
		if p := peers[id]; id == s.n.cfg.ID || p.Active && p.State != tracker.StateSnapshot {
			up++
		}
	}
	if s.short++; up > len(s.l.voters)/2 {
		s.short = 0
	}
	s.n.pressing.Store(s.again || s.short >= shortTicks)
}

// pauseSending backs off after a failed send. The failure is reported to Raft only afterwards,
// because Raft retries immediately.
func (n *Node) pauseSending(leading context.Context, to uint64, failure error) {
	var pause time.Duration
	var regained <-chan struct{} // a lack of space may have been the cause
	_ = n.do(leading, func() {
		pause = n.loop.sends.noteFailed(to)
		regained = n.loop.conditions.spaceRegained()
	})
	n.cfg.Logger.Warn("failed to send a snapshot", "member", fmt.Sprintf("%x", to), "error", failure, "again_after", pause.String())
	select {
	case <-time.After(pause):
	case <-regained:
	case <-leading.Done():
	}
}

// reportSent reports the result of a snapshot send to Raft.
func (n *Node) reportSent(to uint64, err error) {
	_ = n.do(n.ctx, func() { n.loop.sends.noteSent(to, err) })
}

// noteOpened records the index of the snapshot being sent to a member.
func (s *snapshotSends) noteOpened(to, index uint64) { s.sending[to] = index }

// noteFailed records a failed send and returns its backoff.
func (s *snapshotSends) noteFailed(to uint64) time.Duration {
	s.failures[to]++
	s.sending[to] = nothingHeld
	return snapshotBackoff.Delay(s.failures[to] - 1)
}

// noteSent ends a send and passes its result to Raft.
func (s *snapshotSends) noteSent(to uint64, err error) {
	outcome := raft.SnapshotFailure
	if err == nil {
		outcome = raft.SnapshotFinish
		s.catchUps[to] = catchUp{index: s.sending[to], lacks: math.MaxUint64, ticks: s.catchUpTicks()}
		delete(s.failures, to)
	}
	delete(s.sending, to)
	s.l.raw.ReportSnapshot(to, outcome)
}

// cancel aborts outgoing snapshots when this node loses leadership. They would be rejected, and
// would delay those of the next leader.
func (s *snapshotSends) cancel() {
	if s.leading != nil {
		s.depose()
		s.leading, s.depose = nil, nil
		clear(s.failures)
	}
}

// sendDBSnapshot opens a database snapshot and sends it with its own index, term and membership.
func (n *Node) sendDBSnapshot(ctx context.Context, m *raftpb.Message) (err error) {
	own, img, err := n.openDBSnapshot(ctx, m)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, img.Close()) }()
	began, member, index := time.Now(), fmt.Sprintf("%x", m.GetTo()), own.GetSnapshot().GetMetadata().GetIndex()
	n.cfg.Logger.Info("sending a snapshot", "member", member, "index", index, "bytes", img.Size())
	if err := n.transport.SendSnapshot(ctx, own, img, n.pressing.Load); err != nil {
		return err
	}
	n.cfg.Logger.Info("snapshot sent", "member", member, "index", index, "took", time.Since(began).String())
	return nil
}

// openDBSnapshot opens a database snapshot for Raft's MsgSnap m and returns it with the message to send.
// The caller must close the snapshot.
func (n *Node) openDBSnapshot(ctx context.Context, m *raftpb.Message) (*raftpb.Message, DBSnapshot, error) {
	img, err := n.applier.DBSnapshot(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("open a database snapshot: %w", err)
	}
	meta := img.Metadata()
	if err := n.do(ctx, func() { n.loop.sends.noteOpened(m.GetTo(), meta.GetIndex()) }); err != nil {
		return nil, nil, errors.Join(err, img.Close())
	}
	own := &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), To: m.To, From: m.From, Term: m.Term,
		Snapshot: &raftpb.Snapshot{Metadata: meta},
	}
	return own, img, nil
}
