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

	"github.com/holdfastdb/holdfast/consensus-node/internal/wal"
)

// snapshotSendersMax limits the snapshots open for sending, because each one prevents reuse of
// database pages.
const snapshotSendersMax = 2

// Minimum and maximum exponential backoff after a failed snapshot send. A snapshot may be large,
// and the cause of the failure may persist.
const snapshotPauseLeast, snapshotPauseMost = 500 * time.Millisecond, 30 * time.Second

// nothingHeld replaces the snapshot index during backoff, when no log is retained for the member.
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
func (n *Node) stepSnapshot(s *receivedSnapshot) {
	if n.loop.incoming != nil {
		s.answer <- ErrSnapshotBusy
		return
	}
	n.loop.incoming = s
}

// offerSnapshot passes the received snapshot to Raft and reports whether it did. The next Ready
// shows whether Raft accepted it. The offer waits until all committed entries are applied: Raft
// adopts a snapshot's membership immediately, and an older membership change must not be applied on
// top of it.
func (n *Node) offerSnapshot() bool {
	s := n.loop.incoming
	if s == nil || s.offered {
		return false
	}
	if st := n.raw.BasicStatus(); st.Applied < st.GetCommit() {
		return false
	}
	s.offered = true
	_ = n.raw.Step(s.msg)
	return true
}

// acceptSnapshot records that Raft accepted the offered snapshot.
func (n *Node) acceptSnapshot(snap *raftpb.Snapshot) {
	if s := n.loop.incoming; s != nil && !raft.IsEmptySnap(snap) {
		s.accepted = true
	}
}

// settleSnapshot rejects an offered snapshot that Raft did not accept.
func (n *Node) settleSnapshot() {
	if s := n.loop.incoming; s != nil && s.offered && !s.accepted && !n.raw.HasReady() {
		s.answer <- ErrSnapshotIgnored
		n.loop.incoming = nil
	}
}

// snapshotDone completes ReceiveSnapshot once Raft has been notified of the installation.
func (n *Node) snapshotDone() {
	if s := n.loop.incoming; s != nil && s.accepted {
		s.answer <- nil
		n.loop.incoming = nil
	}
}

// installSnapshot writes the snapshot record to the log and queues the installation for the apply
// goroutine. It runs on the append goroutine. The record must come first: at startup, a database
// ahead of its log indicates a lost log and is rejected, whereas a pending snapshot is simply
// installed.
func (n *Node) installSnapshot(meta *raftpb.SnapshotMetadata, s *receivedSnapshot) (*installWork, error) {
	if s == nil {
		return nil, errors.New("raft accepted a snapshot without a database file")
	}
	began := time.Now()
	if err := n.cfg.Log.RecordSnapshot(snapshotMark(meta)); err != nil {
		return nil, err
	}
	if err := n.step(SnapshotMarked); err != nil {
		return nil, err
	}
	w := &installWork{meta: meta, path: s.path, done: make(chan struct{}), began: began}
	select {
	case n.applyQ <- applyWork{install: w}:
	case <-n.ctx.Done():
		return nil, n.ctx.Err()
	}
	return w, nil
}

func snapshotMark(meta *raftpb.SnapshotMetadata) wal.SnapshotRecord {
	return wal.SnapshotRecord{Index: meta.GetIndex(), Term: meta.GetTerm(), ConfState: meta.GetConfState()}
}

// awaitInstall waits until the snapshot is installed.
func (n *Node) awaitInstall(w *installWork) error {
	select {
	case <-w.done:
		return nil
	case <-n.ctx.Done():
		return n.ctx.Err()
	}
}

// step reports an installation step to the hook.
func (n *Node) step(s SnapshotStep) error {
	if n.cfg.Hooks.Snapshot == nil {
		return nil
	}
	return n.cfg.Hooks.Snapshot(s)
}

// sendSnapshot starts sending a snapshot to the recipient of m.
func (n *Node) sendSnapshot(m *raftpb.Message) {
	to, sending := m.GetTo(), n.loop.sending
	if _, busy := sending[to]; busy || n.snapshotsOpen() >= snapshotSendersMax {
		n.raw.ReportSnapshot(to, raft.SnapshotFailure) // Raft retries after a heartbeat
		return
	}
	if _, again := n.loop.catchUps[to]; again {
		n.loop.again = true
	}
	sending[to] = 0
	delete(n.loop.catchUps, to)
	if n.stepper != nil {
		n.stepper.dbSnapshots = append(n.stepper.dbSnapshots, &Sending{s: n.stepper, raft: m})
		return
	}
	if n.loop.leading == nil {
		n.loop.leading, n.loop.depose = context.WithCancel(n.ctx)
	}
	leading := n.loop.leading
	n.senders.Go(func() {
		err := n.sendDBSnapshot(leading, m)
		if err != nil && leading.Err() == nil {
			n.pauseSending(leading, to, err)
		}
		n.reportSent(to, err)
	})
}

// snapshotsOpen returns the number of snapshots being sent, excluding those in backoff.
func (n *Node) snapshotsOpen() (count int) {
	for _, index := range n.loop.sending {
		if index != nothingHeld {
			count++
		}
	}
	return count
}

// shortTicks is how many consecutive ticks the quorum must depend on snapshot receivers before
// their snapshots become urgent. All peers briefly appear inactive after an election and whenever
// Raft resets its activity flags.
const shortTicks = 3

// tickSnapshots marks outgoing snapshots as urgent if nothing can commit until one arrives, or if a
// member fell behind the log again while catching up from a snapshot, which could otherwise repeat
// forever.
func (n *Node) tickSnapshots() {
	l := &n.loop
	if l.calm++; len(l.sending)+len(l.catchUps) > 0 {
		l.calm = 0
	}
	l.again = l.again && l.calm <= 2*n.cfg.ElectionTicks // Raft resends a snapshot only after the member responds
	if len(l.sending) == 0 {
		l.short = 0
		return
	}
	peers, up := n.peers(), 0
	for _, id := range l.voters {
		if p := peers[id]; id == n.cfg.ID || p.Active && p.State != tracker.StateSnapshot {
			up++
		}
	}
	if l.short++; up > len(l.voters)/2 {
		l.short = 0
	}
	n.pressing.Store(l.again || l.short >= shortTicks)
}

// pauseSending backs off after a failed send. The failure is reported to Raft only afterwards,
// because Raft retries immediately.
func (n *Node) pauseSending(leading context.Context, to uint64, failure error) {
	var pause time.Duration
	var regained <-chan struct{} // a lack of space may have been the cause
	_ = n.do(leading, func() {
		n.loop.failures[to]++
		pause = snapshotPause(n.loop.failures[to])
		n.loop.sending[to] = nothingHeld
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
	outcome := raft.SnapshotFinish
	if err != nil {
		outcome = raft.SnapshotFailure
	}
	_ = n.do(n.ctx, func() {
		if err == nil {
			n.loop.catchUps[to] = catchUp{index: n.loop.sending[to], lacks: math.MaxUint64, ticks: n.catchUpTicks()}
			delete(n.loop.failures, to)
		}
		delete(n.loop.sending, to)
		n.raw.ReportSnapshot(to, outcome)
	})
}

// snapshotPause returns the backoff after the given number of consecutive failures.
func snapshotPause(failures int) time.Duration {
	pause := snapshotPauseLeast
	for ; failures > 1 && pause < snapshotPauseMost; failures-- {
		pause *= 2
	}
	return min(pause, snapshotPauseMost)
}

// endSends cancels outgoing snapshots when this node loses leadership. They would be rejected, and
// would delay those of the next leader.
func (n *Node) endSends() {
	if n.loop.leading != nil {
		n.loop.depose()
		n.loop.leading, n.loop.depose = nil, nil
		clear(n.loop.failures)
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
	if err := n.do(ctx, func() { n.loop.sending[m.GetTo()] = meta.GetIndex() }); err != nil {
		return nil, nil, errors.Join(err, img.Close())
	}
	own := &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), To: m.To, From: m.From, Term: m.Term,
		Snapshot: &raftpb.Snapshot{Metadata: meta},
	}
	return own, img, nil
}
