package transport

import "go.etcd.io/raft/v3/raftpb"

// impliedIDsKey is in the header of a Messages stream whose receiver takes a missing sender or recipient of a message
// from the hello. The two IDs are otherwise most of a heartbeat.
const impliedIDsKey = "holdfast-implied-ids"

// copiesMax limits the messages of a batch that are shortened, and so the memory that a stream keeps for them.
const copiesMax = 16

// shortener removes the IDs that a stream implies from its messages. A nil shortener does nothing.
type shortener struct {
	self uint64
	// copies are shallow, and are needed because Raft still reads the messages.
	copies [copiesMax]raftpb.Message
}

// shortenerFor returns nil if the receiver of an open stream needs the IDs.
func (c *Config) shortenerFor(stream messageStream) *shortener {
	if header, _ := stream.Header(); len(header.Get(impliedIDsKey)) > 0 { // open saw any error
		return &shortener{self: c.ID}
	}
	return nil
}

// shorten replaces messages of the batch with copies, which are valid until release.
//
//nolint:protogetter // the copies share the fields, and an absent one stays absent
func (s *shortener) shorten(batch []*raftpb.Message) {
	if s == nil {
		return
	}
	for i, m := range batch[:min(len(batch), copiesMax)] {
		if m.GetFrom() != s.self { // a request that this member forwards
			continue
		}
		s.copies[i] = raftpb.Message{
			Type: m.Type, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index, Entries: m.Entries, Commit: m.Commit,
			Vote: m.Vote, Snapshot: m.Snapshot, Reject: m.Reject, RejectHint: m.RejectHint, Context: m.Context,
			Responses: m.Responses,
		}
		batch[i] = &s.copies[i]
	}
}

// release drops the copies of a batch that has been sent, so that its entries can be collected.
func (s *shortener) release(batch []*raftpb.Message) {
	if s != nil {
		clear(s.copies[:min(len(batch), copiesMax)])
	}
}
