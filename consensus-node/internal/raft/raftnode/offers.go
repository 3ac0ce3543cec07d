package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// offers lets followers commit early. An offer is an append without entries, whose commit index is one that the
// leader has synced but not committed. A follower that has synced it too completes a quorum, and so applies it
// a round trip sooner. DESIGN.md has the safety argument. The loop owns this state, and resets it in each term.
type offers struct {
	// synced is the last index of this term that this leader has synced, and considered the value of synced
	// when send last ran.
	synced, considered uint64
	// highest is the highest index that was offered. A follower may have shown it, so reads must cover it.
	highest uint64
	// membershipChange is the index of the latest change of the membership that was appended in this term.
	membershipChange uint64
	byMember         map[uint64]offered
}

// offered holds the highest index that was offered to a member, and that of the last commit notification that
// an offer has replaced.
type offered struct{ index, replaced uint64 }

// noteSync takes a response from this member's own log.
func (o *offers) noteSync(l *loop, m *raftpb.Message) {
	if m.GetType() == raftpb.MsgAppResp && m.GetTerm() == l.term {
		o.synced = m.GetIndex()
	}
}

// noteEntries takes the new entries of a Ready.
func (o *offers) noteEntries(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			o.membershipChange = e.GetIndex()
		}
	}
}

// send offers the index that this leader has just synced. It waits while a Ready is pending, because the loop's
// view of Raft is then out of date, and the entries may not have been sent.
func (o *offers) send(l *loop) {
	if o.synced == o.considered || l.raw.HasReady() {
		return
	}
	o.considered = o.synced
	var followers []uint64
	if o.synced > l.commit && o.settled(l) {
		followers = slices.DeleteFunc(slices.Clone(l.voters), func(id uint64) bool {
			return id == l.n.cfg.ID || !l.isQuorumWith(id) || l.conditions.has(id, flagFaulty)
		})
	}
	offering := len(followers) > 0 && l.n.cfg.OffersSaveTime(followers)
	l.n.status.offering.Store(offering)
	if !offering {
		return
	}
	var out []*raftpb.Message
	l.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		// Any other follower has not been sent the entry, and would reject the offer.
		if slices.Contains(followers, id) && p.State == tracker.StateReplicate && p.Next > o.synced {
			out = append(out, o.offerTo(l, id))
		}
	})
	if len(out) > 0 {
		l.n.transport.Send(out)
	}
}

// settled reports whether this member leads, and has applied an entry of its own term and every change of the
// membership in its log.
func (o *offers) settled(l *loop) bool {
	return l.barrier != 0 && l.n.status.applied.Load() >= max(l.barrier, o.membershipChange)
}

// offerTo records an offer and returns its message.
func (o *offers) offerTo(l *loop, id uint64) *raftpb.Message {
	if o.byMember == nil {
		o.byMember = map[uint64]offered{}
	}
	o.highest = o.synced
	o.byMember[id] = offered{index: o.synced, replaced: o.byMember[id].replaced}
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &l.n.cfg.ID, To: &id, Term: new(l.term),
		Index: new(o.synced), LogTerm: new(l.term), Commit: new(o.synced),
	}
}

// replaces reports whether m is a commit notification that need not be sent, because an offer has said the same.
// A repetition is sent: that is how Raft finds out that a follower has missed entries.
func (o *offers) replaces(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		return false
	}
	to := o.byMember[m.GetTo()]
	if m.GetCommit() > to.index || m.GetCommit() <= to.replaced {
		return false
	}
	to.replaced = m.GetCommit()
	o.byMember[m.GetTo()] = to
	return true
}

// markRead stores the highest offer in a member's read index request, in a field that Raft returns unchanged in
// its response. An offer that is made later would only delay the read.
func (o *offers) markRead(request *raftpb.Message) {
	request.Entries[0].Index = new(o.highest)
}

// coverOffers raises the index of a read index response to the offer that markRead has stored.
func coverOffers(response *raftpb.Message) *raftpb.Message {
	response.Index = new(max(response.GetIndex(), response.GetEntries()[0].GetIndex()))
	return response
}

// Offering reports whether this member leads and lets followers commit early, as of its last write.
func (n *Node) Offering() bool { return n.status.offering.Load() }
