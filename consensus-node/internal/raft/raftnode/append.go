package raftnode

import (
	"runtime"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// groupBytesMax limits one log write, which is encoded in memory. Further entries go into another
// write under the same sync. The data covered by one sync is limited by how much peers and clients
// send without a response.
const groupBytesMax = 8 << 20

// confirmAfter is how long the log must be idle before Log.Confirm is called, which makes corruption of
// the last synced write detectable. That call does not sync.
const confirmAfter = 50 * time.Millisecond

// appendWork is a MsgStorageAppend, or a log truncation that the in-memory log has already made.
type appendWork struct {
	msg      *raftpb.Message
	snapshot *receivedSnapshot // set with a message that carries a snapshot
	cut      *wal.SnapshotRecord
	queued   time.Duration // by Config.Now
}

// appender batches queued log work into groups, each of which is one log write. The append goroutine owns it.
type appender struct {
	n         *Node
	entries   []*raftpb.Entry
	bytes     int
	hard      *raftpb.HardState // the group's latest, or nil
	written   raftpb.HardState  // the latest written to the log
	unsynced  bool              // the log holds entries, a term or a vote that may not be durable
	responses []*raftpb.Message
	sentAcks  acknowledged
	queued    time.Duration // when the oldest of the responses began to wait
}

func startAppender(n *Node) *appender {
	a := &appender{n: n}
	a.written.Term, a.written.Vote = new(n.cfg.HardState.GetTerm()), new(n.cfg.HardState.GetVote())
	return a
}

// run writes the log until the node stops. All queued work is written as one group with at
// most one sync.
func (a *appender) run() error {
	quiet := time.NewTimer(confirmAfter) // armed at startup too, so that Log.Confirm covers the existing log
	defer quiet.Stop()
	for {
		select {
		case <-a.n.ctx.Done():
			return nil
		case w := <-a.n.appendQ:
			a.yield(w)
			if err := a.round(w); err != nil {
				return err
			}
			quiet.Reset(confirmAfter)
		case <-quiet.C:
			if err := a.n.cfg.Log.Confirm(); err != nil {
				return err
			}
		}
	}
}

// smallBytes is the largest append that yield treats as a single client write.
const smallBytes = 1 << 10

// yield lets other goroutines run before a small write that no other member is waiting for. The
// sync would otherwise delay the messages to followers, which write in parallel, and the response
// to a write that was just applied. It yields twice, because gRPC's connection writers yield once
// themselves.
func (a *appender) yield(w appendWork) {
	if w.cut != nil || w.msg.Snapshot != nil {
		return
	}
	bytes := 0
	for _, e := range w.msg.GetEntries() {
		bytes += len(e.GetData())
	}
	if bytes > smallBytes || slices.ContainsFunc(w.msg.GetResponses(), func(m *raftpb.Message) bool { return m.GetTo() != a.n.cfg.ID }) {
		return
	}
	for range 2 {
		if len(a.n.appendQ) > 0 {
			return
		}
		runtime.Gosched()
	}
}

// round processes w and all work already queued behind it.
func (a *appender) round(w appendWork) error {
	for {
		install, err := a.take(w)
		if err != nil {
			return err
		}
		if install != nil {
			if err := a.awaitInstall(install); err != nil {
				return err
			}
			if err := a.installed(w.msg); err != nil {
				return err
			}
		}
		select {
		case w = <-a.n.appendQ:
			continue
		default:
		}
		return a.write()
	}
}

// take adds w to the group. Entries that cannot join the group's write start a new one. For a
// message with a snapshot, take instead returns the installation: the caller must wait for it and
// then call installed with the message.
func (a *appender) take(w appendWork) (*installWork, error) {
	if w.cut != nil {
		if err := a.write(); err != nil {
			return nil, err
		}
		return nil, a.cut(*w.cut)
	}
	m := w.msg
	if len(a.responses) == 0 {
		a.queued = w.queued
	}
	if m.Snapshot != nil {
		if err := a.write(); err != nil {
			return nil, err
		}
		return a.installSnapshot(m.GetSnapshot().GetMetadata(), w.snapshot)
	}
	if len(m.GetEntries()) > 0 && !a.joins(m.GetEntries()) {
		if err := a.put(false); err != nil {
			return nil, err
		}
	}
	a.add(m)
	return nil, nil
}

// installed resumes processing a message after its snapshot has been installed.
func (a *appender) installed(m *raftpb.Message) error {
	if err := a.n.step(SnapshotInstalled); err != nil {
		return err
	}
	base := snapshotRecord(m.GetSnapshot().GetMetadata())
	a.checkCovered(base.Index)
	a.n.storage.reset(base)
	if err := a.n.cfg.Log.Release(base.Index); err != nil {
		return err
	}
	a.unsynced = false // the snapshot record synced everything before it
	a.add(m)           // starts a new group; the previous one is written
	return nil
}

// joins reports whether entries can be added to the current group.
func (a *appender) joins(entries []*raftpb.Entry) bool {
	k := len(a.entries)
	return k == 0 || (a.bytes < groupBytesMax && a.entries[k-1].GetIndex()+1 == entries[0].GetIndex())
}

func (a *appender) add(m *raftpb.Message) {
	for _, e := range m.GetEntries() {
		a.bytes += len(e.GetData())
	}
	a.entries = append(a.entries, m.GetEntries()...)
	hs := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	if !raft.IsEmptyHardState(hs) {
		a.hard = hs
	}
	for _, r := range m.GetResponses() {
		a.responses = addResponse(a.responses, r)
	}
}

// write writes the group, syncs it if it has responses, and then delivers them. A commit index
// alone needs no sync, nor do entries or a vote without a response; the next sync covers them. The
// commit index is still written so that it survives a process crash, because --force-new-cluster
// stops at the first change of the members beyond it.
func (a *appender) write() error {
	if err := a.put(len(a.responses) > 0); err != nil {
		return err
	}
	responses := a.responses
	a.responses = nil
	a.deliver(responses)
	return nil
}

// put writes the group's entries and hard state. If answered is set, meaning that responses depend on them,
// it makes them and all earlier entries and votes durable.
func (a *appender) put(answered bool) error {
	n := a.n
	if len(a.entries) > 0 || a.votesDiffer() {
		a.unsynced = true
	}
	sync := a.unsynced && answered
	if len(a.entries) > 0 || a.hard != nil || sync {
		if err := n.cfg.Log.Append(a.entries, a.hard, sync); err != nil {
			return err
		}
	}
	if sync {
		a.unsynced = false
	}
	if a.hard != nil {
		a.written.Term, a.written.Vote = a.hard.Term, a.hard.Vote
	}
	if len(a.entries) > 0 {
		n.condition.unwritten.Add(-storedBytes(a.entries))
		n.storage.append(a.entries)
	}
	clear(a.entries)
	a.entries, a.bytes, a.hard = a.entries[:0], 0, nil
	return nil
}

func (a *appender) votesDiffer() bool {
	return a.hard != nil && (a.hard.GetTerm() != a.written.GetTerm() || a.hard.GetVote() != a.written.GetVote())
}

func (a *appender) cut(m wal.SnapshotRecord) error {
	n := a.n
	a.checkCovered(m.Index)
	if err := n.cfg.Log.RecordSnapshot(m); err != nil {
		return err
	}
	a.unsynced = false // the snapshot record synced everything before it
	return n.cfg.Log.Release(m.Index)
}

// checkCovered checks that the database has durably applied the entries up to index, which the log is about to drop.
func (a *appender) checkCovered(index uint64) {
	if invariants.Enabled {
		invariants.Check(index <= a.n.applier.Durable(), "the log was truncated beyond the database")
	}
}

// addResponse appends r to all, dropping an earlier acknowledgement that r supersedes. Raft needs
// only the highest index.
func addResponse(all []*raftpb.Message, r *raftpb.Message) []*raftpb.Message {
	if i := len(all) - 1; i >= 0 && mergeable(r) {
		for ; i >= 0 && i >= len(all)-2; i-- { // a Ready has at most two kinds, which alternate
			p := all[i]
			if mergeable(p) && p.GetType() == r.GetType() && p.GetTo() == r.GetTo() && p.GetTerm() == r.GetTerm() && p.GetIndex() <= r.GetIndex() {
				// Preserve the order: the later response goes last.
				return append(append(all[:i:i], all[i+1:]...), r)
			}
		}
	}
	return append(all, r)
}

func mergeable(m *raftpb.Message) bool {
	switch m.GetType() { //nolint:exhaustive // only append acknowledgements can be merged
	case raftpb.MsgAppResp, raftpb.MsgStorageAppendResp:
		return !m.GetReject() && m.Snapshot == nil && m.GetIndex() > 0
	}
	return false
}

// deliver passes local responses to the loop and the others to the transport.
func (a *appender) deliver(msgs []*raftpb.Message) {
	var own, others []*raftpb.Message
	for _, m := range msgs {
		if m.GetTo() == a.n.cfg.ID {
			own = append(own, m)
		} else {
			others = append(others, m)
		}
	}
	if others = a.sentAcks.news(others); len(others) > 0 {
		a.flagEager(others)
		reportSync(others, a.n.cfg.Now()-a.queued)
		a.n.transport.Send(others)
	}
	a.n.giveLoop(own)
}

func (n *Node) giveLoop(msgs []*raftpb.Message) {
	if len(msgs) == 0 {
		return
	}
	select {
	case n.local <- msgs:
	case <-n.ctx.Done(): // the loop is stopping and needs no response
	}
}
