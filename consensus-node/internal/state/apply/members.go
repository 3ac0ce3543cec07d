package apply

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func (s *step) putMember(mb member.Member) {
	key, value := member.Row(mb)
	s.res.Batch.Put(schema.Members, key, value)
}

// ConfResult holds the effects of a configuration change.
type ConfResult struct {
	// Outcome is the result for the proposer. Its ID is 0 for a change that Raft proposed itself.
	Outcome Outcome
	// Change is the change to pass to Raft: the original, or a no-op if it was rejected.
	Change *raftpb.ConfChangeV2
	// Batch still needs the ConfState that Raft returns for Change.
	Batch dbformat.Batch
}

// ApplyConf applies the configuration change entry at index. A rejected change has no effect and is
// reported in the Outcome.
//
// All errors are fatal to the process: ErrIndex, and member.ErrConfChange for an entry that this
// release does not support.
func (m *Machine) ApplyConf(index, term uint64, cc *raftpb.ConfChangeV2) (ConfResult, error) {
	if err := m.checkNext(index, term); err != nil {
		return ConfResult{}, err
	}
	kind, mc, err := member.Parse(cc)
	if err != nil {
		return ConfResult{}, fmt.Errorf("apply: entry %d: %w", index, err)
	}
	s := m.begin(index, term, nil)
	s.raiseLevel(feature.Level(mc.GetVersion()))
	res := ConfResult{Change: cc, Outcome: Outcome{ID: mc.GetId()}}
	if kind != 0 {
		s.changeMember(&res, kind, mc)
	}
	res.Batch = s.finish().Batch
	return res, nil
}

func (s *step) changeMember(res *ConfResult, kind member.Kind, mc *journalv1.MemberContext) {
	list, mb, err := s.m.members.Apply(kind, mc)
	if err != nil {
		res.Outcome.Err = err
		res.Change = member.Neutral(res.Change)
		return
	}
	s.m.members = list
	if kind == member.Remove {
		s.res.Batch.Remove(schema.Members, member.RowKey(mb.ID))
		s.res.Batch.Put(schema.MembersRemoved, member.RowKey(mb.ID), []byte(member.RemovedValue))
		s.m.members = list.RecordFormer(mb, &s.res.Batch)
	} else {
		s.putMember(mb)
	}
	res.Outcome.Response = s.memberResponse(kind, mb)
}

// memberResponse builds the response to a membership change. As in etcd, the header has no
// revision.
func (s *step) memberResponse(kind member.Kind, mb member.Member) proto.Message {
	header, members := &pb.ResponseHeader{RaftTerm: s.m.term}, s.m.members.Proto()
	switch kind {
	case member.Add:
		return &pb.MemberAddResponse{Header: header, Member: mb.Proto(), Members: members}
	case member.Promote:
		return &pb.MemberPromoteResponse{Header: header, Members: members}
	case member.Remove:
		return &pb.MemberRemoveResponse{Header: header, Members: members}
	case member.Update:
		return &pb.MemberUpdateResponse{Header: header, Members: members}
	}
	return nil
}

func (s *step) memberAttributes(cmd *journalv1.MemberAttributes) Outcome {
	list, mb, err := s.m.members.WithAttributes(cmd.GetId(), cmd.GetName(), cmd.GetClientUrls())
	if err != nil {
		return refused(err)
	}
	s.m.members = list
	s.putMember(mb)
	return s.done(nil)
}

func (s *step) clusterVersion(text string) (Outcome, error) {
	version, err := member.ParseVersion(text)
	if err != nil {
		return refused(err), nil
	}
	list, err := s.m.members.WithClusterVersion(version)
	if err != nil {
		return refused(err), nil
	}
	s.m.members = list
	s.res.Batch.Put(schema.Cluster, []byte(member.VersionKey), []byte(version.String()))
	return s.done(nil), nil
}
